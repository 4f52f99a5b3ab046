package client

import (
	"context"
	"encoding/base64"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

const (
	attachFor   = time.Hour // at most (spec mesh.md, "Attachment")
	attachAgain = 10 * time.Second
)

// keepAttached sends the relay a signed statement that we are connected to it, so that the
// mesh routes our messages there. It renews the statement at half its lifetime until the
// connection ends. It stops if the relay has no mesh, and retries after other refusals, such
// as for clock skew or a mesh that has not started yet.
func (c *Client) keepAttached(ctx context.Context, relay crypto.PublicKey) {
	again := attachAgain
	for {
		statement := crypto.Attach(c.cfg.Identity, relay, time.Now().Add(attachFor))
		_, err := c.request(ctx, withText(`{"t":"attach","stmt":`, base64.StdEncoding.EncodeToString(statement[:])))
		wait := attachFor / 2
		switch {
		case ctx.Err() != nil || isRefused(err, frame.CodeUnknownVerb):
			return
		case err != nil:
			c.cfg.Logger.Warn("client: the relay has not taken that we are there", "err", err)
			wait, again = again, min(2*again, wait)
		default:
			again = attachAgain
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
	}
}
