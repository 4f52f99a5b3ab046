package store

import (
	"context"
	"fmt"

	"github.com/sotto-relay/sotto/crypto"
)

// A record of one of our cards has the key serial u64, and the value secret keys 64 ‖ card.
const cardSecretSize = 64

// Cards holds the identity's own cards and their secret keys. It is not safe for concurrent use.
type Cards struct {
	*encryptedBucket
	known map[string]bool // keys of the records that were loaded or written
}

// Cards returns the bucket of the identity's own cards.
func (s *Store) Cards() (*Cards, error) {
	b, err := s.encryptedBucket(CardsBucket)
	return &Cards{b, make(map[string]bool)}, err
}

// LoadNew calls add for each card that c has not loaded or written before. Another process may
// have stored it. Errors of add are reported like undecodable records.
func (c *Cards) LoadNew(ctx context.Context, add func(*crypto.Card, *crypto.CardKeys) error) error {
	return c.load(ctx, func(key string, value []byte) error {
		if c.known[key] {
			return nil
		}
		c.known[key] = true
		card, keys, err := decodeCard(value)
		if err == nil {
			err = add(card, keys)
		}
		if err != nil {
			return fmt.Errorf("client: cannot read our card from the store: %w", err)
		}
		return nil
	})
}

// UnusedSerial returns the lowest serial from least on that has no known record, so that Put
// does not overwrite one that could not be decoded.
func (c *Cards) UnusedSerial(least uint64) uint64 {
	for c.known[numberKey(least)] {
		least++
	}
	return least
}

// Put writes a card and its keys.
func (c *Cards) Put(ctx context.Context, card *crypto.Card, keys *crypto.CardKeys) error {
	key, secret := numberKey(card.Serial()), keys.Secret()
	if err := c.put(ctx, key, append(secret[:], card.Bytes()...)); err != nil {
		return err
	}
	c.known[key] = true
	return nil
}

// Delete erases a card and its keys.
func (c *Cards) Delete(ctx context.Context, serial uint64) error {
	return c.delete(ctx, numberKey(serial))
}

func decodeCard(b []byte) (*crypto.Card, *crypto.CardKeys, error) {
	if len(b) < cardSecretSize {
		return nil, nil, crypto.ErrMalformed
	}
	keys, err := crypto.NewCardKeys((*[cardSecretSize]byte)(b))
	if err != nil {
		return nil, nil, err
	}
	card, err := crypto.ParseCard(b[cardSecretSize:])
	return card, keys, err
}
