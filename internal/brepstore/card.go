// Package brepstore holds what the brep dialect and the mesh share about stored data: the records
// of clients' cards, whose formats the dialect documents, and the IDs of inbox entries.
package brepstore

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
)

// Buckets of the state store. Each is keyed by the client's public key.
const (
	CardsBucket       = "brep-cards"
	StoredFilesBucket = "brep-stored-files-v1"
	LegacyBucket      = "brep-legacy-v1"
	ExtendedBucket    = "brep-v2"
)

// ClockSkew is how far a client's clock may be ahead of a relay's.
const ClockSkew = 10 * time.Minute

// A CardRecord is what a relay knows about how to encrypt to a client. The zero value means that nothing is known.
type CardRecord struct {
	Card        []byte // encoded; nil if there is none
	StoredFiles bool   // the client that published Card can receive stored files
	Legacy      bool   // there is no card, and the key has logged in only with handshake v1
}

// poolMarkSize is the size of the value that release 68a70bdd stored in StoredFilesBucket for a pool, which receives no files.
const poolMarkSize = 8 + 8 + 1

// LoadCard returns the record of a client. An expired card counts as none.
func LoadCard(ctx context.Context, state inbox.State, client crypto.PublicKey) (r CardRecord, err error) {
	const expirySize = 8
	key := string(client[:])
	value, _, err := state.Get(ctx, CardsBucket, key)
	if err != nil {
		return r, err
	}
	if len(value) > expirySize && !time.Unix(int64(binary.BigEndian.Uint64(value)), 0).Before(time.Now()) {
		r.Card = value[expirySize:]
		mark, isMarked, err := state.Get(ctx, StoredFilesBucket, key)
		r.StoredFiles = isMarked && len(mark) != poolMarkSize
		return r, err
	}
	if _, legacy, err := state.Get(ctx, LegacyBucket, key); !legacy || err != nil {
		return r, err
	}
	_, upgraded, err := state.Get(ctx, ExtendedBucket, key)
	return CardRecord{Legacy: !upgraded}, err
}

// CardIsCurrent reports whether a relay accepts a card at the given time.
func CardIsCurrent(card *crypto.Card, now time.Time) bool {
	return !card.NotAfter().Before(now) && !card.NotBefore().After(now.Add(ClockSkew))
}
