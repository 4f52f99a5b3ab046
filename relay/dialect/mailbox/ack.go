package mailbox

import (
	"context"
	"crypto/hmac"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/fields"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox/internal/ecma"
)

// The id of a leased blob is meaningful only to the relay. It is, in hex:
//
//	tag 8 (see blobTracker.tag) ‖ number in the mailbox u64 ‖ id of the letter 16
const blobIDSize = 8 + 8 + 16

func (h *handler) blobID(to crypto.PublicKey, b held) string {
	tag := h.blobs.tag(to, b)
	id := binary.BigEndian.AppendUint64(tag[:], b.seq)
	return hex.EncodeToString(append(id, b.id[:]...))
}

// parseBlobID reads an id. here reports whether it has the tag that the relay would give it now.
func (h *handler) parseBlobID(to crypto.PublicKey, s string) (b held, here, ok bool) {
	var id [blobIDSize]byte
	if !fields.DecodeHex(id[:], s) {
		return held{}, false, false
	}
	b = held{seq: binary.BigEndian.Uint64(id[8:]), id: relay.ID(id[16:])}
	tag := h.blobs.tag(to, b)
	return b, hmac.Equal(id[:8], tag[:]), true
}

// ack answers POST /relay/ack.
func (h *handler) ack(w http.ResponseWriter, r *http.Request) error {
	body, err := h.readBody(w, r, ackBytes)
	if err != nil {
		return err
	}
	defer body.free()
	ids, p, err := h.parseAck(r, body.data)
	if err != nil {
		return err
	}
	var blobs []held
	for _, s := range ids {
		b, here, ok := h.parseBlobID(p.key, s)
		switch {
		case !ok:
			return malformed("an id is not one that this relay gives")
		case here:
			blobs = append(blobs, b)
		}
	}
	ctx := r.Context()
	if err := h.check(ctx, p); err != nil {
		return err
	}
	// A timestamp is not used up by this: to acknowledge again changes nothing.
	if p.nonce != nil {
		end, err := h.begin(ctx, p)
		if err != nil {
			return err
		}
		defer end()
	}
	ctx = context.WithoutCancel(ctx) // Cancellation could leave the blobs leased but not removed.
	if err := h.blobs.acknowledge(ctx, p.key, blobs); err != nil {
		return failed(err)
	}
	h.respond(w, http.StatusOK, message{Status: "ok"})
	return nil
}

// parseAck reads the body of an acknowledgement.
func (h *handler) parseAck(r *http.Request, body []byte) (ids []string, p *proof, err error) {
	m, err := ecma.Members(body, "pubkey", "timestamp", "signature", "ids")
	if err != nil {
		return nil, nil, notJSON(err)
	}
	if json.Unmarshal(m[3], &ids) != nil || ids == nil {
		return nil, nil, malformed("ids is not a list of strings")
	}
	if signedHere(r) {
		if m[0] != nil || m[1] != nil || m[2] != nil {
			return nil, nil, errElsewhere
		}
		p, err = h.fromHeader(r, body)
		return ids, p, err
	}
	key, _ := ecma.Unquote(m[0])
	sig, _ := ecma.Unquote(m[2])
	stamp, isString := ecma.Unquote(m[1])
	if !isString {
		stamp = m[1] // a number
	}
	p, err = parseProof(string(key), string(stamp), string(sig), ackSuffix(ids))
	return ids, p, err
}

// ackSuffix is what the signature of an acknowledgement covers after the key and
// the timestamp.
func ackSuffix(ids []string) string { return ":ack:" + strings.Join(ids, ",") }
