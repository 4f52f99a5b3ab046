package invite

import (
	"encoding/binary"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
)

// ContentType is that of a Letter.
const ContentType crypto.ContentType = 9

// Marker begins the ids of first requests and refusals, so that a program can tell their receipts from those of its own letters.
const Marker = "join"

// A Kind is that of a Letter.
type Kind uint8

const (
	Request   Kind = iota + 1 // nonce 8 ‖ secret 16 ‖ name
	Refusal                   // nonce 8 ‖ reason u8
	Departure                 // earlier epoch u32 ‖ later epoch u32
)

// A Nonce ties a refusal to its request.
type Nonce [8]byte

// A Letter is kind u8 ‖ owner 32 ‖ group id 16, followed by the fields of its kind.
type Letter struct {
	Kind  Kind
	Owner crypto.PublicKey
	Group crypto.GroupID

	Nonce    Nonce
	Secret   Secret
	Name     string
	Reason   Verdict
	From, To uint32
}

// Content encodes the letter.
func (l Letter) Content() crypto.Content {
	b := slices.Concat([]byte{byte(l.Kind)}, l.Owner[:], l.Group[:])
	switch l.Kind {
	case Request:
		b = slices.Concat(b, l.Nonce[:], l.Secret[:], []byte(l.Name))
	case Refusal:
		b = slices.Concat(b, l.Nonce[:], []byte{byte(l.Reason)})
	case Departure:
		b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(b, l.From), l.To)
	}
	return crypto.Content{Type: ContentType, Data: b}
}

// ParseLetter decodes the data of a content of ContentType.
func ParseLetter(b []byte) (Letter, error) {
	const head = 1 + 32 + 16
	if len(b) < head {
		return Letter{}, crypto.ErrMalformed
	}
	l := Letter{Kind: Kind(b[0]), Owner: crypto.PublicKey(b[1:]), Group: crypto.GroupID(b[33:])}
	switch b = b[head:]; {
	case l.Kind == Request && len(b) >= 24 && IsName(string(b[24:])):
		l.Nonce, l.Secret, l.Name = Nonce(b), Secret(b[8:]), string(b[24:])
	case l.Kind == Refusal && len(b) == 9:
		if l.Nonce, l.Reason = Nonce(b), Verdict(b[8]); !l.Reason.IsRefusal() {
			l.Reason = Revoked
		}
	case l.Kind == Departure && len(b) == 8:
		l.From, l.To = binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])
	default:
		return Letter{}, crypto.ErrMalformed
	}
	return l, nil
}
