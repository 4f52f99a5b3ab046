package store

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
)

// A Contact is what is known about somebody's cards. Its record has the key public key 32, and
// the value MinSerial u64 ‖ the card, if there is one.
type Contact struct {
	MinSerial uint64       // the highest serial that was seen or promised; zero if none
	Card      *crypto.Card // the card with the highest serial that was seen, or nil
}

// Contacts holds the contacts that are known to have a card.
type Contacts struct {
	*encryptedBucket
	memory inbox.Gauge // see Store.Memory
}

// Contacts returns the bucket of contacts.
func (s *Store) Contacts() (*Contacts, error) {
	b, err := s.encryptedBucket(ContactsBucket)
	return &Contacts{b, s.Memory}, err
}

// Get returns a contact, or the zero Contact if there is no record. A damaged record is reported
// and yields a MinSerial of at least 1, so that damage does not permit a downgrade.
func (c *Contacts) Get(ctx context.Context, who crypto.PublicKey) (Contact, error) {
	value, err := c.get(ctx, string(who[:]))
	switch {
	case err != nil && !errors.Is(err, crypto.ErrOpen):
		return Contact{}, err
	case err == nil && value == nil:
		return Contact{}, nil
	}
	contact, ok := decodeContact(value, who)
	if !ok {
		contact.MinSerial = max(contact.MinSerial, 1)
		c.Report(ErrRecord)
	}
	return contact, nil
}

// Put writes a contact. A store in memory that is half full gets only the serial, since the relay can supply the card again.
func (c *Contacts) Put(ctx context.Context, who crypto.PublicKey, contact Contact) error {
	value := binary.BigEndian.AppendUint64(nil, contact.MinSerial)
	// A serial of zero would not show that there is a card.
	if contact.Card != nil && (contact.MinSerial == 0 || c.hasRoomForCards()) {
		value = append(value, contact.Card.Bytes()...)
	}
	return c.put(ctx, string(who[:]), value)
}

func (c *Contacts) hasRoomForCards() bool {
	if c.memory == nil {
		return true
	}
	used, _ := c.memory.Fill(0)
	return used < 0.5
}

// Expired returns the contacts whose stored card claims to have expired. It saves the time of verifying the cards.
func (c *Contacts) Expired(ctx context.Context, now time.Time) (expired []crypto.PublicKey, err error) {
	const notAfterOffset = 8 + 49 // spec native.md, "Sealing"
	err = c.load(ctx, func(key string, value []byte) error {
		hasCard := len(key) == len(crypto.PublicKey{}) && len(value) == 8+crypto.CardSize
		if hasCard && int64(binary.BigEndian.Uint64(value[notAfterOffset:])) < now.UnixMilli() {
			expired = append(expired, crypto.PublicKey([]byte(key)))
		}
		return nil
	})
	return expired, err
}

// Delete deletes a contact.
func (c *Contacts) Delete(ctx context.Context, who crypto.PublicKey) error {
	return c.delete(ctx, string(who[:]))
}

// decodeContact returns as much of a record as is valid, and whether that is all of it.
func decodeContact(b []byte, who crypto.PublicKey) (c Contact, ok bool) {
	if len(b) < 8 {
		return c, false
	}
	c.MinSerial = binary.BigEndian.Uint64(b)
	if len(b) == 8 {
		return c, true
	}
	card, err := crypto.ParseCard(b[8:])
	if err != nil || card.Identity() != who {
		return c, false
	}
	c.Card = card
	return c, true
}
