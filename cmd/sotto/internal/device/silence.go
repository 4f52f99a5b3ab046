package device

import (
	"context"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/push"
)

// SilenceOptions holds the arguments of sotto device silence.
type SilenceOptions struct {
	Options
	Timeout time.Duration
}

// Silence ends the pushes of the identity's other devices until their next login.
func Silence(ctx context.Context, o *SilenceOptions) error {
	id, _, err := o.existingIdentity()
	if err != nil {
		return err
	}
	return o.RunWithTimeout(ctx, o.Timeout, false, func(ctx context.Context, c *client.Client) error {
		n, err := push.SilenceOthers(ctx, c)
		if err != nil {
			return o.Explain(ctx, err)
		}
		if n == 0 {
			o.Console.Warnf("no device of %v gets notifications from %s; check --identity and --relay", id.Public(), o.Address)
		}
		o.Console.Warnf("this does not stop a thief who can unlock the device; only a new identity does (see docs/theft.md)")
		return o.print(map[string]any{"silenced": n}, fmt.Sprintf("devices silenced until their next login: %d", n))
	})
}
