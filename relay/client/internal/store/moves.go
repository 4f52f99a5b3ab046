package store

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/crypto"
)

// movesBucket is encrypted. A record has the key group ID 16 ‖ former relay 32, and the value
// moveVersion ‖ Serial u32 ‖ count u32 ‖ Members.
const (
	movesBucket = "client/moves/"
	moveVersion = 1
)

// A Move says whom the owner took along when it moved a group away from a relay.
type Move struct {
	Serial  uint32 // Serial is the serial of the list of admins at the new relay.
	Members []crypto.PublicKey
}

// Moves holds the latest Move for each of the identity's groups and their former relays.
type Moves struct{ *encryptedBucket }

// Moves returns the bucket of moves.
func (s *Store) Moves() (*Moves, error) {
	b, err := s.encryptedBucket(movesBucket)
	return &Moves{b}, err
}

// Get returns a move, or nil if there is no record. A damaged one is reported, and counts as missing.
func (s *Moves) Get(ctx context.Context, id crypto.GroupID, former crypto.PublicKey) (*Move, error) {
	value, err := s.get(ctx, string(id[:])+string(former[:]))
	if value == nil && !errors.Is(err, crypto.ErrOpen) {
		return nil, err
	}
	m := decodeMove(value)
	if m == nil {
		s.Report(ErrRecord)
	}
	return m, nil
}

// Put writes a move.
func (s *Moves) Put(ctx context.Context, id crypto.GroupID, former crypto.PublicKey, m *Move) error {
	return s.put(ctx, string(id[:])+string(former[:]), encodeMove(m))
}

func encodeMove(m *Move) []byte {
	w := &recordWriter{[]byte{moveVersion}}
	w.uint32(m.Serial)
	writeList(w, m.Members, w.key)
	return w.b
}

func decodeMove(b []byte) *Move {
	r := newRecordReader(b)
	version := r.Uint8()
	m := &Move{Serial: r.Uint32()}
	m.Members = readList(r, r.key)
	if version != moveVersion || r.Failed || len(r.Rest) > 0 {
		return nil
	}
	return m
}
