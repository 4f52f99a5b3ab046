package store

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/crypto"
)

// lastingBucket is encrypted. A record has the key public key 32, and the card, which has a version, as its value.
const lastingBucket = "client/lasting/"

// LastingCards holds the lasting cards that the client has seen as the signer of a roster.
type LastingCards struct{ *encryptedBucket }

// LastingCards returns the bucket of lasting cards.
func (s *Store) LastingCards() (*LastingCards, error) {
	b, err := s.encryptedBucket(lastingBucket)
	return &LastingCards{b}, err
}

// Get returns a member's card, or nil if there is no record. A damaged one is reported, and counts as missing.
func (c *LastingCards) Get(ctx context.Context, who crypto.PublicKey) (*crypto.LastingCard, error) {
	value, err := c.get(ctx, string(who[:]))
	if value == nil && !errors.Is(err, crypto.ErrOpen) {
		return nil, err
	}
	card, err := crypto.ParseLastingCard(value)
	if err != nil || card.Identity() != who {
		c.Report(ErrRecord)
		return nil, nil
	}
	return card, nil
}

// Put writes a card.
func (c *LastingCards) Put(ctx context.Context, card *crypto.LastingCard) error {
	who := card.Identity()
	return c.put(ctx, string(who[:]), card.Bytes())
}
