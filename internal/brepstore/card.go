// Package brepstore holds what the brep dialect and the mesh share about stored data: the records
// of clients' cards, whose formats the dialect documents, and the IDs of inbox entries.
package brepstore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/cardstore"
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

// A CardRecord is what a relay knows about how to encrypt to a client.
type CardRecord = cardstore.Record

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
		var mark []byte
		mark, r.StoredFiles, err = state.Get(ctx, StoredFilesBucket, key)
		if idEnd := expirySize + len(crypto.KeyID{}); len(mark) >= idEnd {
			sum := sha256.Sum256(r.Card)
			r.LetterKeys = bytes.Equal(mark[expirySize:idEnd], sum[:len(crypto.KeyID{})])
			r.StoredFiles = len(mark) == idEnd
		}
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
