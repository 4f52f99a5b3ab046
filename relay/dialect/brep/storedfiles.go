package brep

import (
	"bytes"
	"context"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/relay/internal/standby"
)

// The state store records which cards were published by a client that can receive stored files
// (spec native.md, "Files for an absent recipient"). The version is in the name of the bucket.
//
//	key     the identity, 32 bytes
//	value   when the card ends, as in cardsBucket
//
// brepstore.LoadCard also reads the longer values of release 68a70bdd.
const storedFilesBucket = brepstore.StoredFilesBucket

// cardRecord returns a card together with the flag of its put_card request. Workers never get stored_files, because they
// refuse all files.
func (h requestHandler) cardRecord(q *request, card *crypto.Card) brepstore.CardRecord {
	storedFiles, _ := q.in.Get("stored_files").Bool()
	return brepstore.CardRecord{Card: card.Bytes(), StoredFiles: storedFiles && h.standby != standby.Working}
}

// markStoredFiles sets or clears the mark of a card's identity.
func (h requestHandler) markStoredFiles(ctx context.Context, card *crypto.Card, on bool) error {
	state, identity := h.port.State(), card.Identity()
	key, value := string(identity[:]), encodeTime(card.NotAfter())
	old, known, err := state.Get(ctx, storedFilesBucket, key)
	switch {
	case err != nil, !on && !known, on && bytes.Equal(old, value):
		return err
	case !on:
		return state.Delete(ctx, storedFilesBucket, key)
	}
	err = state.Put(ctx, storedFilesBucket, key, value)
	if err == nil && !known {
		err = h.common.storedFiles.added(ctx, state)
	}
	return err
}
