package client

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// renewToken sends the relay new tokens until the connection ends. It retries after a failure,
// since the session continues until the old token expires.
func (s *session) renewToken(ctx context.Context) {
	at := s.renewAt
	for attempt := 0; !at.IsZero(); {
		if !retry.Sleep(ctx, max(time.Until(at), s.cfg.BackoffMin)) {
			return
		}
		token, next, err := s.cfg.Credential(ctx)
		if err == nil {
			_, err = s.requests.Do(ctx, request.Body("auth", "token", token))
		}
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			s.cfg.Logger.Warn("client: cannot renew the credential; trying again", "err", err)
			at = time.Now().Add(s.cfg.backoff().Delay(attempt))
			attempt++
		default:
			at, attempt = next, 0
		}
	}
}
