package store

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// A record of a group has the key owner 32 ‖ group ID 16. Its value consists of:
//
//	version   00 02
//	ended     epoch u32
//	untold    u8
//	fields    each as length u32 ‖ bytes: the roster and its key block, the log keys, the keys that have asked,
//	          the keys that were removed
//	keys      count u8 ‖ count × (time of replacement u64 ms, or zero ‖ the key as it is sent 52)
//	members   count u32 ‖ count × public key 32
//	retained  up to the end: epoch u32 ‖ length u16 ‖ name
//
// Version 1 begins with the keys, whose count is never zero there.
const (
	groupVersion = 2

	groupNameSize = 32 + 16
	groupKeySize  = 8 + 52
)

// A Group is what a client knows about a group.
type Group struct {
	Keys     []GroupKey         // oldest first; may be empty
	Members  []crypto.PublicKey // without the owner; those of Roster, if there is one
	Retained []RetainedName     // oldest first

	Roster  *roster.Roster // may be nil
	LogKeys roster.LogKeys
	Asked   []crypto.PublicKey // members that get ROSTER letters from this client, the owner
	Removed []crypto.PublicKey // the latest former members, oldest first
	Untold  bool               // the members may not have been told of a change
	Ended   uint32             // the last epoch of a membership that has ended, or zero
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
	var signed []byte
	if g.Roster != nil {
		signed = slices.Concat(g.Roster.Encoded, g.Roster.KeyBlock)
	}
	b := binary.BigEndian.AppendUint32([]byte{0, groupVersion}, g.Ended)
	if b = append(b, 0); g.Untold {
		b[len(b)-1] = 1
	}
	for _, field := range [][]byte{signed, g.LogKeys.Append(nil), appendKeys(nil, g.Asked), appendKeys(nil, g.Removed)} {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(field))), field...)
	}
	b = append(b, byte(len(g.Keys)))
	for _, k := range g.Keys {
		var replaced uint64
		if !k.Replaced.IsZero() {
			replaced = uint64(k.Replaced.UnixMilli())
		}
		b = append(binary.BigEndian.AppendUint64(b, replaced), k.Content().Data...)
	}
	b = appendKeys(binary.BigEndian.AppendUint32(b, uint32(len(g.Members))), g.Members)
	for _, r := range g.Retained {
		b = binary.BigEndian.AppendUint32(b, r.Epoch)
		b = binary.BigEndian.AppendUint16(b, uint16(len(r.Name)))
		b = append(b, r.Name...)
	}
	return b
}

func appendKeys(b []byte, keys []crypto.PublicKey) []byte {
	for _, k := range keys {
		b = append(b, k[:]...)
	}
	return b
}

func decodeKeys(b []byte) (keys []crypto.PublicKey) {
	for ; len(b) >= 32; b = b[32:] {
		keys = append(keys, crypto.PublicKey(b))
	}
	return keys
}

// decodeHead decodes what version 2 has before the keys, and returns the rest.
func (g *Group) decodeHead(b []byte) (rest []byte, err error) {
	if len(b) < 7 || b[1] != groupVersion {
		return nil, ErrRecord
	}
	g.Ended, g.Untold, b = binary.BigEndian.Uint32(b[2:]), b[6] != 0, b[7:]
	var fields [4][]byte
	for i := range fields {
		if len(b) < 4 || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-4) {
			return nil, ErrRecord
		}
		end := 4 + int(binary.BigEndian.Uint32(b))
		fields[i], b = b[4:end], b[end:]
	}
	if len(fields[0]) > 0 {
		if g.Roster, err = roster.Parse(fields[0]); err != nil {
			return nil, ErrRecord
		}
	}
	g.Asked, g.Removed = decodeKeys(fields[2]), decodeKeys(fields[3])
	g.LogKeys, err = roster.ParseLogKeys(fields[1])
	return b, err
}

func decodeGroup(b []byte) (_ *Group, err error) {
	g := new(Group)
	if len(b) > 0 && b[0] == 0 {
		b, err = g.decodeHead(b)
	}
	if err != nil || len(b) < 1 || len(b) < 1+int(b[0])*groupKeySize+4 {
		return nil, ErrRecord
	}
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
	g.Members = decodeKeys(b[:32*members])
	g.Retained, err = decodeRetained(b[32*members:])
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
