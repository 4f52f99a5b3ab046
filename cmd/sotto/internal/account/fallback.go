package account

import (
	"context"
	"fmt"

	"github.com/sotto-relay/sotto/relay/client"
)

// RunWithFallback calls run with a. If the relay does not let that in, it calls run again with a.Fallback.
// run must call CheckFallback before it sends anything.
func (a *Account) RunWithFallback(run func(*Account) error) error {
	err := run(a)
	own := a.Fallback
	if own == nil || !IsRefusedLogin(err) || a.Status().Logins > 0 {
		return err
	}
	own.firstRefusal = err
	own.Addressee = a.Addressee
	own.Contacts = a.Contacts
	own.Direct = a.Direct
	own.BackoffMax = a.BackoffMax
	a.Console.Warnf("%s is private, so trying through your relay %s, which must be linked with it", a.Address, own.Address)
	return run(own)
}

// CheckFallback fails if a is another account's Fallback, and its relay cannot find the Addressee. That relay would
// store letters that nobody fetches.
func (a *Account) CheckFallback(ctx context.Context, c *client.Client) error {
	if a.firstRefusal == nil {
		return nil
	}
	isUnknown, err := c.IsUnknown(ctx, a.Addressee.Key)
	if !isUnknown {
		return err
	}
	// The refusal is not wrapped, or it would be explained again as one of this relay.
	return fmt.Errorf("%v; your relay %s cannot find %s, so it is probably not linked with that one",
		a.firstRefusal, a.Address, a.Addressee.Short())
}
