package cards

import (
	"context"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
)

const maxCopies = 20_000 // about 35 MB

// Bucket is the bucket of the state store that holds the copies:
//
//	key     the client's key, 32 bytes
//	value   the key of the relay that supplied the card, 32 bytes ‖ the payload of a CARD_QUERY with the card
const Bucket = "mesh-cards-v1"

// Copies holds the cards of the clients for which this relay is an owner. When it is full, the one that was used longest
// ago goes.
type Copies struct {
	cards   *ttlcache.Cache[crypto.PublicKey, Verified] // they do not expire there, or they would stay in the store
	unsaved locate.Unsaved
}

// NewCopies returns an empty table.
func NewCopies() *Copies {
	return &Copies{ttlcache.New[crypto.PublicKey, Verified](maxCopies), make(locate.Unsaved)}
}

// use returns the copy of a client's card, which is empty if there is none.
func (c *Copies) use(client crypto.PublicKey, now time.Time) Verified {
	v, found := c.cards.Use(client, now)
	if found && !now.Before(v.expires) {
		c.remove(client)
		return Verified{}
	}
	return v
}

// update applies what a query says about a client's card, and returns the resulting copy.
func (c *Copies) update(v Verified, erased bool, now time.Time) Verified {
	old := c.use(v.client, now)
	switch {
	case erased && old.source == v.source:
		c.remove(v.client)
		return Verified{}
	case v.Card == nil || v.serial < old.serial:
		return old
	case slices.Equal(v.encode(), old.encode()): // as at most logins
		return old
	case old.Card == nil && len(c.unsaved) >= maxCopies: // each evicted copy has to be deleted from the store
		return v
	case old.Card == nil && c.cards.Len() == maxCopies:
		oldest, _ := c.cards.Oldest()
		c.remove(oldest)
	}
	c.cards.Put(v.client, v, time.Time{})
	c.MarkUnsaved(v.client)
	return v
}

func (c *Copies) remove(client crypto.PublicKey) {
	c.cards.Remove(client)
	c.MarkUnsaved(client)
}

// sweep removes the copy that was used longest ago, if it has expired.
func (c *Copies) sweep(now time.Time) {
	oldest, _ := c.cards.Oldest()
	if v, found := c.cards.Get(oldest, now); found && !now.Before(v.expires) {
		c.remove(oldest)
	}
}

// MarkUnsaved makes TakeUnsaved return a client.
func (c *Copies) MarkUnsaved(client crypto.PublicKey) { c.unsaved[client] = struct{}{} }

// TakeUnsaved returns some of the changes that have to be written to the state store. A nil value means that its key is to
// be deleted.
func (c *Copies) TakeUnsaved() map[crypto.PublicKey][]byte {
	return c.unsaved.Take(func(client crypto.PublicKey) []byte {
		if v, found := c.cards.Get(client, time.Time{}); found {
			return v.encode()
		}
		return nil
	})
}

// Load fills the table from the state store. Expired and damaged copies are deleted, since their relays have the originals.
func (c *Copies) Load(ctx context.Context, state inbox.State) error {
	for it, err := range state.Range(ctx, Bucket, "") {
		if err != nil {
			return err
		}
		var client crypto.PublicKey
		if len(it.Key) != len(client) {
			continue
		}
		copy(client[:], it.Key)
		if v := decodeCopy(client, it.Value); v.Card != nil && c.cards.Len() < maxCopies {
			c.cards.Put(client, v, time.Time{})
		} else {
			c.MarkUnsaved(client)
		}
	}
	return nil
}

func (v Verified) encode() []byte {
	card := linkframe.LinkCard{Client: v.client, Card: v.Card, StoredFiles: v.StoredFiles}
	return card.Append(v.source[:])
}

// decodeCopy returns a record without a card if the value is invalid, or the card has expired.
func decodeCopy(client crypto.PublicKey, value []byte) Verified {
	var source crypto.PublicKey
	card, err := linkframe.DecodeLinkCard(value[copy(source[:], value):])
	if err != nil {
		return Verified{}
	}
	return Verify(client, source, recordOf(&card))
}
