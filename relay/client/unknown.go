package client

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// IsUnknown reports whether the relay, and those linked with it, have neither a card of a contact nor a record of it as a
// user of handshake v1. The key may then be mistyped, or its owner uses another relay, has not connected yet, or has been
// forgotten. The answer comes from the relays and cannot be verified. It is always false at a relay with only handshake v1.
func (c *Client) IsUnknown(ctx context.Context, contact crypto.PublicKey) (bool, error) {
	_, err := c.cards.directory.lookUp(ctx, contact)
	switch {
	case isRefused(err, frame.CodeNotFound):
		return true, nil
	case errors.Is(err, ErrLegacySession):
		return false, nil
	}
	return false, err
}
