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
//	value   when the card ends, as in cardsBucket ‖ the card's key id, if the client also opens letter keys
//	        ‖ 00, if it does that but receives no stored files
//
// The two flags, stored_files and letter_keys, share one value because of older nodes in a cluster. A node that knows
// only stored_files overwrites the value at each put_card, and thereby clears letter_keys.
const storedFilesBucket = brepstore.StoredFilesBucket

// cardRecord returns a card together with the flags of its put_card request. A secondary session cannot declare letter_keys for
// the session that reads the letters, unless both are workers. Workers never get stored_files, because they refuse all files.
func (h requestHandler) cardRecord(q *request, card *crypto.Card) brepstore.CardRecord {
	storedFiles, _ := q.in.Get("stored_files").Bool()
	letterKeys, _ := q.in.Get("letter_keys").Bool()
	isWorker := h.standby == standby.Working
	letterKeys = letterKeys && storedFiles && (!h.secondary || isWorker)
	storedFiles = storedFiles && !isWorker
	return brepstore.CardRecord{Card: card.Bytes(), StoredFiles: storedFiles, LetterKeys: letterKeys}
}

// markStoredFiles sets or clears the mark of a card's identity, as the flags of r say.
func (h requestHandler) markStoredFiles(ctx context.Context, card *crypto.Card, r brepstore.CardRecord) error {
	state, identity, on := h.port.State(), card.Identity(), r.StoredFiles || r.LetterKeys
	key, value := string(identity[:]), encodeTime(card.NotAfter())
	if id := card.KeyID(); r.LetterKeys {
		value = append(value, id[:]...)
	}
	if !r.StoredFiles {
		value = append(value, 0)
	}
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
