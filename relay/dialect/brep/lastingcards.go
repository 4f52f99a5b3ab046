package brep

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

// The lasting cards of clients (spec groups.md, "Lasting cards") are kept in the state store:
//
//	bucket  "brep-lasting-cards-v1"
//	key     the identity, 32 bytes
//	value   when its owner last published it, to the day: u64 big-endian, seconds since 1970 ‖ the card
//
// Beyond the table's bound, those that were published longest ago are removed.
const lastingBucket = "brep-lasting-cards-v1"

// putLastingCard keeps the lasting card of the session's identity. All of its devices make the same one, apart from
// the signature, so this needs no lock.
func (h requestHandler) putLastingCard(ctx context.Context, q *request) error {
	text, err := q.text("card")
	if err != nil {
		return err
	}
	encoded, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(encoded) != logs.LastingCardSize {
		return errCard
	}
	old, known, err := h.port.State().Get(ctx, lastingBucket, string(h.key[:]))
	if err != nil {
		return h.stateRefusal(err)
	}
	published, stored := decodeCard(old)
	if !bytes.Equal(stored, encoded) || time.Since(published) >= lastUseStep {
		err = h.storeLastingCard(ctx, encoded, known)
	}
	if err == nil {
		h.respond(q, logs.EncodePutLasting(!known))
	}
	return err
}

func (h requestHandler) storeLastingCard(ctx context.Context, encoded []byte, known bool) error {
	card, err := crypto.ParseLastingCard(encoded)
	switch {
	case errors.Is(err, crypto.ErrSignature):
		return errCardSignature
	case err != nil:
		return errCard
	case card.Identity() != h.key:
		return errCardOwner
	case !known && !h.common.lastingCards.admits(h.peerConn, len(encoded)):
		return errTableFull
	}
	state := h.port.State()
	err = state.Put(ctx, lastingBucket, string(h.key[:]), append(encodeTime(time.Now()), encoded...))
	if err == nil && !known {
		err = h.common.lastingCards.added(ctx, state)
	}
	if err != nil {
		return h.stateRefusal(err)
	}
	return nil
}

// getLastingCards returns the lasting cards that the relay has of some keys.
func (h requestHandler) getLastingCards(ctx context.Context, q *request) error {
	keys, err := logs.DecodeGetLastingRequest(&q.in)
	if err != nil {
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: err.Error()}
	}
	var cards [][]byte
	for _, key := range keys {
		value, _, err := h.port.State().Get(ctx, lastingBucket, string(key[:]))
		if err != nil {
			return h.stateRefusal(err)
		}
		_, card := decodeCard(value)
		if len(card) == logs.LastingCardSize {
			cards = append(cards, card)
		}
	}
	h.respond(q, logs.EncodeLastingCards(cards))
	return nil
}
