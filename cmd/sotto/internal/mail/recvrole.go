package mail

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/relay/client"
)

// This file has what recv does about the other devices of a shared identity, of which only one gets the mail at a time.

// claim has the mail come to this device.
func (r *receiver) claim(ctx context.Context, c *client.Client) error {
	if !r.Shared {
		return nil
	}
	err := c.ClaimPrimary(ctx)
	refused, _ := errors.AsType[*client.RefusedError](err)
	switch {
	case refused == nil:
		return err
	case errors.Is(err, cause.ErrHasPool):
		return account.ErrHasPool
	case refused.Code == frame.CodeDenied:
		return errors.New("your mail goes to another program, which does not know that the identity is shared; " +
			"end it, or run sotto device shared on where it runs")
	case refused.Code == frame.CodeOverloaded:
		return errors.New("your mail goes to another device, and has been moved too often; try again in half a minute")
	}
	return fmt.Errorf("your mail goes to another device: %s", strings.TrimPrefix(err.Error(), "client: "))
}

// roleChanged must not block, since the client calls it.
func (r *receiver) roleChanged() { chans.Signal(r.roleChanges) }

// reportLoss waits until another device has taken the mail over, and says so.
func (r *receiver) reportLoss(ctx context.Context, c *client.Client) {
	for r.Shared {
		select {
		case <-ctx.Done():
			return
		case <-r.roleChanges:
		}
		if c.IsPrimary() {
			continue
		}
		// The role also ends with the connection. A round trip tells the two apart.
		_, err := account.RelayLimits(ctx, c)
		if err == nil && !c.IsPrimary() {
			r.Console.Warnf("another device gets your mail now; it comes here again whenever no other is receiving")
			return
		}
	}
}

// followRole claims the mail for recv --follow, which keeps running even if the claim fails. If the identity has a
// pool, followRole calls stop instead. Otherwise recv would take the pool's jobs as soon as the workers restart.
func (r *receiver) followRole(ctx context.Context, c *client.Client, stop context.CancelCauseFunc) {
	err := r.claim(ctx, c)
	switch {
	case err == nil:
		r.reportLoss(ctx, c)
	case err == account.ErrHasPool:
		stop(err)
	case ctx.Err() == nil && c.Err() == nil:
		r.Console.Warnf("%v; waiting until no other is receiving", err)
	}
}
