package client

import (
	"context"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
)

// renew brings the relay new tokens as long as a connection lasts. When that fails
// it is tried again: until the old one has expired the session goes on.
func (c *Client) renew(ctx context.Context, at time.Time) {
	for attempt := 0; !at.IsZero(); {
		if !retry.Sleep(ctx, max(time.Until(at), c.cfg.BackoffMin)) {
			return
		}
		token, next, err := c.cfg.Credential(ctx)
		if err == nil {
			_, err = c.request(ctx, body("auth", "token", token))
		}
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			c.cfg.Logger.Warn("client: cannot renew the credential; trying again", "err", err)
			at = time.Now().Add(c.cfg.backoff().Delay(attempt))
			attempt++
		default:
			at, attempt = next, 0
		}
	}
}

// isExpired says whether a session has ended since its token has, so that another
// one may do.
func (c *Client) isExpired(err error) bool {
	var re *brepconn.RelayError
	return c.cfg.Credential != nil && errors.As(err, &re) && re.Code == frame.CodeNotAuthenticated
}
