package client

import (
	"context"
	"encoding/base64"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

const (
	attachFor   = time.Hour // at most (spec mesh.md, "Attachment")
	attachAgain = 10 * time.Second
)

// keepAttached sends the relay a signed statement that we are connected to it, so that the
// mesh routes our messages there. It renews the statement at half its lifetime until the
// connection ends. It stops if the relay has no mesh, and retries after other refusals, such
// as for a mesh that has not started yet.
func (s *session) keepAttached(ctx context.Context) {
	backoff := retry.Backoff{Min: attachAgain, Max: attachFor / 2, Jitter: retry.NoJitter}
	refusals := 0
	for {
		// The relay's time may shorten the statement, but not lengthen it: a relay could otherwise
		// obtain one with which it fetches our mail long after we have left.
		ahead := s.skew.ahead()
		statement := crypto.Attach(s.cfg.Identity, s.conn.Relay().Key, s.cfg.Now().Add(attachFor-max(ahead, 0)))
		_, err := s.requests.Do(ctx, request.Body("attach", "stmt", base64.StdEncoding.EncodeToString(statement[:])))
		wait := max((attachFor+min(ahead, 0))/2, attachAgain)
		switch {
		case ctx.Err() != nil || isRefused(err, frame.CodeUnknownVerb):
			return
		case err != nil:
			s.cfg.Logger.Warn("client: the relay refused our attachment, so mail from other relays may be delayed", "err", s.skew.explain(err))
			wait = backoff.Delay(refusals)
			refusals++
		default:
			refusals = 0
		}
		select {
		case <-time.After(wait):
		case <-s.skewed:
		case <-ctx.Done():
			return
		}
	}
}
