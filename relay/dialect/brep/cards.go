package brep

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// The cards of clients (spec native.md, "Sealing") are kept in the state store:
//
//	bucket  "brep-cards"
//	key     the identity, 32 bytes
//	value   when the card ends: u64 big-endian, seconds since 1970 ‖ the card
//
// Past the bound those that end first go first.
const cardsBucket = brepstore.CardsBucket

const (
	maxCards  = 200_000 // some 300 MB
	keptCards = maxCards - 20*trimEvery
)

// putCard keeps a card of the session's identity, unless one with a higher serial
// is there.
func (h requestHandler) putCard(ctx context.Context, q *request) error {
	card, err := q.card()
	switch {
	case err != nil:
		return err
	case card.Identity() != h.key:
		return errCardOwner
	case !brepstore.CardIsCurrent(card, time.Now()):
		return errCardTime
	}
	return h.locked(ctx, func(ctx context.Context) error { return h.storeCard(ctx, q, card) })
}

// storeCard is the part of putCard that needs the key's lock.
func (h requestHandler) storeCard(ctx context.Context, q *request, card *crypto.Card) error {
	state, key := h.port.State(), string(h.key[:])
	value, known, err := state.Get(ctx, cardsBucket, key)
	if err != nil {
		return h.stateRefusal(err)
	}
	if !known && !h.common.cards.admits(h.peerConn, len(card.Bytes())) {
		return errTableFull
	}
	record := h.cardRecord(q, card)
	if err := h.markStoredFiles(ctx, card, record.StoredFiles); err != nil {
		return h.stateRefusal(err)
	}
	_, previous := decodeCard(value)
	old, err := crypto.ParseCard(previous)
	unchanged := err == nil && old.KeyID() == card.KeyID()
	if err == nil && !unchanged && old.Serial() >= card.Serial() {
		return errCardSerial
	}
	if err := h.markFetchesFiles(ctx, q, card, previous); err != nil {
		return h.stateRefusal(err)
	}
	if unchanged {
		return h.shareCard(q, record)
	}
	err = state.Put(ctx, cardsBucket, key, append(encodeTime(card.NotAfter()), card.Bytes()...))
	if err == nil && !known {
		err = h.common.cards.added(ctx, state)
	}
	if err != nil {
		return h.stateRefusal(err)
	}
	return h.shareCard(q, record)
}

// shareCard passes a stored card to the mesh and answers put_card. If the client has published a
// newer card at another relay, senders would get that one, so the client has to replace it.
func (h requestHandler) shareCard(q *request, r brepstore.CardRecord) error {
	mesh, ok := h.dialect.Mesh.(cardMesh)
	if !ok {
		return h.done(q)
	}
	q = q.detached()
	mesh.ShareCard(h.key, r, func(newest brepstore.CardRecord) {
		if bytes.Equal(newest.Card, r.Card) {
			_ = h.done(q)
		} else {
			h.refuse(q, errCardSerial)
		}
	})
	return nil
}

// decodeCard returns when a card that was kept ends, and the card, nil if there is
// none.
func decodeCard(value []byte) (ends time.Time, card []byte) {
	if len(value) < stateTimeSize {
		return time.Time{}, nil
	}
	return decodeTime(value), value[stateTimeSize:]
}

// card returns the field "card", a verified one.
func (q *request) card() (*crypto.Card, error) {
	text, err := q.text("card")
	if err != nil {
		return nil, err
	}
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil || base64.StdEncoding.EncodeToString(b) != text {
		return nil, errCard
	}
	card, err := crypto.ParseCard(b)
	switch {
	case errors.Is(err, crypto.ErrSignature):
		return nil, errCardSignature
	case err != nil:
		return nil, errCard
	}
	return card, nil
}

// getCard returns the card of anybody.
func (h requestHandler) getCard(ctx context.Context, q *request) error {
	key, err := q.key()
	if err != nil {
		return err
	}
	local, err := brepstore.LoadCard(ctx, h.port.State(), key)
	if err != nil {
		return h.stateRefusal(err)
	}
	var mark []byte
	if local.Card != nil {
		mark, _, err = h.port.State().Get(ctx, fetchesFilesBucket, string(key[:]))
		if err != nil {
			return h.stateRefusal(err)
		}
	}
	reportLegacy, _ := q.in.Get("legacy").Bool()
	mesh, ok := h.dialect.Mesh.(cardMesh)
	server, _ := host.Of(h.port)
	// A client that receives here keeps its card here up to date.
	current := ok && key != h.key && (local.Card != nil || local.Legacy) &&
		server.HasReceiver(relay.KeyAddress(key))
	if !ok || current {
		h.answerCard(q, local, mark, reportLegacy)
		return nil
	}
	q = q.detached()
	mesh.FindCard(key, local, func(r brepstore.CardRecord) { h.answerCard(q, r, mark, reportLegacy) })
	return nil
}

// answerCard answers get_card, given the value in fetchesFilesBucket. It may be called from any goroutine.
func (h requestHandler) answerCard(q *request, r brepstore.CardRecord, mark []byte, reportLegacy bool) {
	switch {
	case r.Card != nil:
		answer := frame.AppendCard(nil, base64.StdEncoding.EncodeToString(r.Card))
		if r.StoredFiles {
			answer = append(answer[:len(answer)-1], `,"stored_files":true}`...)
		}
		if marksCard(mark, r.Card) {
			answer = append(answer[:len(answer)-1], `,"fetches_files":true}`...)
		}
		h.respond(q, answer)
	case r.Legacy && reportLegacy:
		h.respond(q, []byte(`{"t":"get_card","legacy":true}`))
	default:
		h.refuse(q, errNoCard)
	}
}

// MayReplace reports whether a message is sealed to a card, and so may be one for Replaces. Its sender need not know
// that: after a restart, it can send a letter again under the same idempotency key.
func (*common) MayReplace(data []byte) bool {
	_, sealed, ok := decodeSealedFrame(data)
	return ok && sealed.KeyID != [8]byte{}
}

// Replaces reports whether newer is a stored message that its sender has sealed again, to the
// recipient's current card (spec native.md, "Unreadable messages"). It implements relay.Replacer.
func (*common) Replaces(ctx context.Context, state relay.State, newer, stored []byte) bool {
	f, sealed, ok := decodeSealedFrame(newer)
	_, old, oldOK := decodeSealedFrame(stored)
	if !ok || !oldOK || sealed.KeyID == old.KeyID {
		return false
	}
	if old.KeyID == [8]byte{} { // the identity opens it, so it keeps its place and content
		return false
	}
	record, err := brepstore.LoadCard(ctx, state, sealed.Recipient)
	if err != nil {
		return false
	}
	card, err := crypto.ParseCard(record.Card)
	// The frame may have come from another relay, which must not be able to destroy mail.
	return err == nil && supersedes(sealed.KeyID, old.KeyID, card) &&
		crypto.VerifyFrame(f.Sender, uint8(f.Type), f.ID, f.Payload, &f.Signature) == nil
}

// supersedes reports whether a letter with the key ID newer should replace a stored letter with the key ID stored. A stored
// letter for the current card always stays, since the newer letter may be a repeat with different content.
func supersedes(newer, stored crypto.KeyID, card *crypto.Card) bool {
	isForCard := func(id crypto.KeyID) bool { return id == card.KeyID() || id == card.LetterKeyID() }
	return isForCard(newer) && !isForCard(stored)
}

func decodeSealedFrame(b []byte) (f frame.Brep, s frame.Sealed, ok bool) {
	f, err := frame.DecodeBrep(b)
	if err != nil || f.Type != frame.TypeSealed {
		return f, s, false
	}
	s, err = frame.DecodeSealed(f.Payload)
	return f, s, err == nil
}
