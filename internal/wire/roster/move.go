package roster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/label"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

const (
	moveVersion = 1
	maxMoveURL  = 512
)

// ErrMoveSignature is the error of ParseMove for a move that is well-formed, but forged.
var ErrMoveSignature = errors.New("the move is not signed by the group's owner")

// A Move is the owner's statement that a group has left one relay for another (spec groups.md, "Moving").
type Move struct {
	Owner    crypto.PublicKey
	Group    crypto.GroupID
	From, To crypto.PublicKey // the keys of the relays
	Serial   uint32           // the admin serial at the new relay
	URL      string           // of the new relay
}

// Address returns the address of the move's group.
func (m *Move) Address() logs.Group { return Address(m.Owner, m.Group) }

// IsLiftedBy reports whether the owner has signed the admins of r after the move.
func (m *Move) IsLiftedBy(r *Roster) bool { return r.Admins.Serial > m.Serial }

// Check returns an error if the relays or the URL are invalid.
func (m *Move) Check() error {
	isUnprintable := func(r rune) bool { return r <= ' ' || r > '~' }
	switch {
	case m.To == m.From || m.To == crypto.PublicKey{}:
		return errors.New("a move must lead to a relay with another key")
	case m.URL == "" || len(m.URL) > maxMoveURL || strings.ContainsFunc(m.URL, isUnprintable):
		return fmt.Errorf("the URL of a move must have 1 to %d printable ASCII characters, and no spaces", maxMoveURL)
	}
	return nil
}

// Sign returns the encoded move with its signature. The caller should Check it first.
func (m *Move) Sign(owner *crypto.Identity) []byte {
	signature := owner.Sign(m.append([]byte(label.Move)))
	return append(m.append(nil), signature[:]...)
}

func (m *Move) append(b []byte) []byte {
	b = slices.Concat(b, []byte{moveVersion}, m.Owner[:], m.Group[:], m.From[:], m.To[:])
	b = binary.BigEndian.AppendUint32(b, m.Serial)
	b = binary.BigEndian.AppendUint16(b, uint16(len(m.URL)))
	return append(b, m.URL...)
}

// ParseMove decodes and verifies the result of Move.Sign.
func ParseMove(b []byte) (*Move, error) {
	in := newReader(b)
	if v := in.Uint8(); v != moveVersion && !in.Failed {
		return nil, fmt.Errorf("a move of version %d needs a newer release", v)
	}
	m := &Move{Owner: in.key(), Group: crypto.GroupID(in.Next(16)), From: in.key(), To: in.key(), Serial: in.Uint32()}
	length := binary.BigEndian.Uint16(in.Next(2))
	m.URL = string(in.Next(int(length)))
	signature := [64]byte(in.Next(64))
	if in.Failed || len(in.Rest) > 0 {
		return nil, errors.New("malformed move")
	}
	if err := m.Check(); err != nil {
		return nil, err
	}
	if crypto.Verify(m.Owner, m.append([]byte(label.Move)), &signature) != nil {
		return nil, ErrMoveSignature
	}
	return m, nil
}
