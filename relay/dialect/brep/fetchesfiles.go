package brep

import (
	"bytes"
	"context"
	"crypto/sha256"

	"github.com/sotto-relay/sotto/crypto"
)

// The state store records which cards belong to an application that fetches a stored file when a
// letter refers to one (spec native.md, "References to stored files").
//
//	key     the identity, 32 bytes
//	value   when the card ends, as in cardsBucket ‖ SHA-256 of the card
//
// A mark counts only for the card that it names, because the mark and the card are not written together.
const fetchesFilesBucket = "brep-fetches-files-v1"

// marksCard reports whether a value of fetchesFilesBucket names an encoded card.
func marksCard(mark, card []byte) bool {
	if len(mark) != stateTimeSize+sha256.Size {
		return false
	}
	return [sha256.Size]byte(mark[stateTimeSize:]) == sha256.Sum256(card)
}

// markFetchesFiles sets or clears the mark for a card that takes the place of previous. A secondary
// session does not read the letters, so it keeps what the primary one has said.
func (h requestHandler) markFetchesFiles(ctx context.Context, q *request, card *crypto.Card, previous []byte) error {
	state, key := h.port.State(), string(h.key[:])
	old, known, err := state.Get(ctx, fetchesFilesBucket, key)
	if err != nil {
		return err
	}
	on, _ := q.in.Get("fetches_files").Bool()
	if h.secondary && (marksCard(old, previous) || marksCard(old, card.Bytes())) {
		on = true
	}
	digest := sha256.Sum256(card.Bytes())
	mark := append(encodeTime(card.NotAfter()), digest[:]...)
	switch {
	case !on && !known, on && bytes.Equal(old, mark):
		return nil
	case !on:
		return state.Delete(ctx, fetchesFilesBucket, key)
	}
	err = state.Put(ctx, fetchesFilesBucket, key, mark)
	if err == nil && !known {
		err = h.common.fetchesFiles.added(ctx, state)
	}
	return err
}
