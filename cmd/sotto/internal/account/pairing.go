package account

import (
	"context"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
)

// FetchPairing logs in only to call Pairing.
func (a *Account) FetchPairing(ctx context.Context, timeout time.Duration) (pairing crypto.Pairing, _ error) {
	err := a.RunWithTimeout(ctx, timeout, false, func(ctx context.Context, c *client.Client) (err error) {
		pairing, err = a.Pairing(ctx, c)
		return err
	})
	return pairing, err
}

// Pairing publishes the identity's card, and returns what a contact needs to reach it at this relay.
func (a *Account) Pairing(ctx context.Context, c *client.Client) (crypto.Pairing, error) {
	if err := c.PublishCard(ctx); err != nil {
		return crypto.Pairing{}, a.Explain(ctx, err)
	}
	pairing := c.Pairing()
	key, err := a.expectedKey()
	if err != nil {
		return crypto.Pairing{}, err
	}
	if key != nil {
		pairing.Relay = *key
	}
	return a.Locate(pairing)
}

// Locate returns the pairing with the URL of this relay, which must be a WebSocket.
func (r *Remote) Locate(pairing crypto.Pairing) (crypto.Pairing, error) {
	pairing.Host, pairing.Path, pairing.TLS = r.URL.Host, r.URL.EscapedPath(), r.IsTLS()
	if _, err := crypto.ParsePairing(pairing.String()); err != nil {
		return pairing, fmt.Errorf("cannot put %s in a pairing string; use an ASCII host name and a path without escapes", r.Address)
	}
	return pairing, nil
}
