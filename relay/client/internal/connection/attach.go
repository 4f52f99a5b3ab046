package connection

import (
	"context"
	"encoding/base64"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

const (
	// attachFor is the longest lifetime of a statement (spec mesh.md, "Attachment").
	attachFor = time.Hour

	// attachAgain is the least time between two statements.
	attachAgain = 10 * time.Second
)

// KeepAttached sends the relay a signed statement that we are connected to it, so that the mesh routes our messages there.
// It renews the statement at half its lifetime until ctx is done. It stops if the relay has no mesh, and retries after other
// refusals, such as for a mesh that has not started yet.
func (c *Conn) KeepAttached(ctx context.Context) {
	backoff := retry.Backoff{Min: attachAgain, Max: attachFor / 2, Jitter: retry.NoJitter}
	refusals := 0
	for {
		// The relay's time may shorten the statement, but not lengthen it: a relay could otherwise
		// obtain one with which it fetches our mail long after we have left.
		ahead := c.keeper.Skew.ahead()
		statement := crypto.Attach(c.cfg.Identity, c.Relay().Key, c.cfg.Now().Add(attachFor-max(ahead, 0)))
		_, err := c.cfg.Requests.Do(ctx, request.Body("attach", "stmt", base64.StdEncoding.EncodeToString(statement[:])))
		wait := max((attachFor+min(ahead, 0))/2, attachAgain)
		switch {
		case ctx.Err() != nil || errors.Is(err, request.Refusal(frame.CodeUnknownVerb)):
			return
		case err != nil:
			c.cfg.Logger.Warn("client: the relay refused our attachment, so mail from other relays may be delayed",
				"err", c.keeper.Skew.Explain(err))
			wait = backoff.Delay(refusals)
			refusals++
		default:
			refusals = 0
		}
		select {
		case <-time.After(wait):
		case <-c.skewed:
		case <-ctx.Done():
			return
		}
	}
}
