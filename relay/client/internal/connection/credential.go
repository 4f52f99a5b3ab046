package connection

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// renewToken sends the relay new tokens until the connection ends. It retries after a failure,
// since the session continues until the old token expires.
func (c *Conn) renewToken(ctx context.Context) {
	at := c.renewAt
	for attempt := 0; !at.IsZero(); {
		if !retry.Sleep(ctx, max(time.Until(at), c.cfg.Backoff.Min)) {
			return
		}
		token, next, err := c.cfg.Credential(ctx)
		if err == nil {
			_, err = c.cfg.Requests.Do(ctx, request.Body("auth", "token", token))
		}
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			c.cfg.Logger.Warn("client: cannot renew the credential; trying again", "err", err)
			at = time.Now().Add(c.cfg.Backoff.Delay(attempt))
			attempt++
		default:
			at, attempt = next, 0
		}
	}
}
