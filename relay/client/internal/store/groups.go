package store

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

// A record of a group has the key owner 32 ‖ group ID 16. Its value consists of:
//
//	keys      count u8 ‖ count × (time of replacement u64 ms, or zero ‖ the key as it is sent 52)
//	members   count u32 ‖ count × public key 32
//	retained  up to the end: epoch u32 ‖ length u16 ‖ name
const (
	groupNameSize = 32 + 16
	groupKeySize  = 8 + 52
)

// A Group is what a client knows about a group.
type Group struct {
	Keys     []GroupKey         // at least one, oldest first
	Members  []crypto.PublicKey // known only to the owner
	Retained []RetainedName     // oldest first
}

// A GroupKey is the key of one epoch.
type GroupKey struct {
	*crypto.GroupKey
	Replaced time.Time // zero for the latest key
}

// A RetainedName is a blinded topic under which this client has retained a value.
type RetainedName struct {
	Epoch uint32 // of the key that blinded the name
	Name  string
}

// Groups holds the groups for which the client has keys.
type Groups struct{ *encryptedBucket }

// Groups returns the bucket of groups.
func (s *Store) Groups() (*Groups, error) {
	b, err := s.encryptedBucket(GroupsBucket)
	return &Groups{b}, err
}

// Load calls add for each group.
func (s *Groups) Load(ctx context.Context, add func(owner crypto.PublicKey, id crypto.GroupID, g *Group)) error {
	return s.load(ctx, func(key string, value []byte) error {
		g, err := decodeGroup(value)
		if err != nil || len(key) != groupNameSize {
			return ErrRecord
		}
		add(crypto.PublicKey([]byte(key)), crypto.GroupID([]byte(key[32:])), g)
		return nil
	})
}

// Put writes a group.
func (s *Groups) Put(ctx context.Context, owner crypto.PublicKey, id crypto.GroupID, g *Group) error {
	return s.put(ctx, string(owner[:])+string(id[:]), g.encode())
}

func (g *Group) encode() []byte {
	b := []byte{byte(len(g.Keys))}
	for _, k := range g.Keys {
		var replaced uint64
		if !k.Replaced.IsZero() {
			replaced = uint64(k.Replaced.UnixMilli())
		}
		b = append(binary.BigEndian.AppendUint64(b, replaced), k.Content().Data...)
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(g.Members)))
	for _, m := range g.Members {
		b = append(b, m[:]...)
	}
	for _, r := range g.Retained {
		b = binary.BigEndian.AppendUint32(b, r.Epoch)
		b = binary.BigEndian.AppendUint16(b, uint16(len(r.Name)))
		b = append(b, r.Name...)
	}
	return b
}

func decodeGroup(b []byte) (*Group, error) {
	if len(b) < 1 || b[0] == 0 || len(b) < 1+int(b[0])*groupKeySize+4 {
		return nil, ErrRecord
	}
	g := new(Group)
	keys, b := int(b[0]), b[1:]
	for range keys {
		k, err := crypto.ParseGroupKey(b[8:groupKeySize])
		if err != nil {
			return nil, ErrRecord
		}
		key := GroupKey{GroupKey: k}
		if replaced := binary.BigEndian.Uint64(b); replaced > 0 {
			key.Replaced = time.UnixMilli(int64(replaced))
		}
		g.Keys = append(g.Keys, key)
		b = b[groupKeySize:]
	}
	members, b := binary.BigEndian.Uint32(b), b[4:]
	if uint64(len(b)) < 32*uint64(members) {
		return nil, ErrRecord
	}
	for range members {
		g.Members = append(g.Members, crypto.PublicKey(b))
		b = b[32:]
	}
	var err error
	g.Retained, err = decodeRetained(b)
	return g, err
}

func decodeRetained(b []byte) (all []RetainedName, err error) {
	for len(b) > 0 {
		if len(b) < 6 {
			return nil, ErrRecord
		}
		epoch, n := binary.BigEndian.Uint32(b), int(binary.BigEndian.Uint16(b[4:]))
		if b = b[6:]; len(b) < n {
			return nil, ErrRecord
		}
		all = append(all, RetainedName{epoch, string(b[:n])})
		b = b[n:]
	}
	return all, nil
}
