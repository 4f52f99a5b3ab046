package store

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// A record of a group has the key owner 32 ‖ group ID 16. In its value, a list is count u32 ‖ items, bytes are
// length u32 ‖ bytes, times are u64 in milliseconds, and other numbers u32:
//
//	version   00 04
//	head      ended ‖ ended admins ‖ signed admins ‖ signed epoch ‖ missed ‖ unconfirmed u8 ‖ lacks log keys u8 ‖
//	          block due ‖ retry at ‖ retry pause ‖ signed serial
//	bytes     the roster and its key block; the log keys
//	lists     removed: key ‖ epoch; witnesses: bytes; joined, and overtaken: key ‖ since ‖ serial ‖ signer;
//	          untold, and invited: key ‖ flag u8; asked: key
//	keys      count u8 ‖ count × (time of replacement, or zero ‖ the key as it is sent 52)
//	members   a list of keys
//	retained  up to the end: epoch ‖ length u16 ‖ name
//
// Version 1 begins with the keys, whose count is never zero there. Before them, version 2 has 00 02 ‖ ended ‖
// untold u8, and as bytes the roster and its key block, the log keys, the keys that have asked, and those that
// were removed. Version 3 lacks the signed serial.
const (
	groupVersion  = 4
	groupNameSize = 32 + 16
	groupKeySize  = 52
)

// Groups holds the groups for which the client has keys.
type Groups struct{ *encryptedBucket }

// Groups returns the bucket of groups.
func (s *Store) Groups() (*Groups, error) {
	b, err := s.encryptedBucket(GroupsBucket)
	return &Groups{b}, err
}

// Load calls add for each group.
func (s *Groups) Load(ctx context.Context, add func(owner crypto.PublicKey, id crypto.GroupID, g *groups.State)) error {
	return s.load(ctx, func(key string, value []byte) error {
		if len(key) != groupNameSize {
			return ErrRecord
		}
		owner := crypto.PublicKey([]byte(key))
		g, err := decodeGroup(owner, value)
		if err == nil {
			add(owner, crypto.GroupID([]byte(key[32:])), g)
		}
		return err
	})
}

// Put writes a group.
func (s *Groups) Put(ctx context.Context, owner crypto.PublicKey, id crypto.GroupID, g *groups.State) error {
	return s.put(ctx, string(owner[:])+string(id[:]), encodeGroup(g))
}

// Delete deletes a group.
func (s *Groups) Delete(ctx context.Context, owner crypto.PublicKey, id crypto.GroupID) error {
	return s.delete(ctx, string(owner[:])+string(id[:]))
}

func encodeGroup(g *groups.State) []byte {
	w := &recordWriter{[]byte{0, groupVersion}}
	w.uint32(g.Ended, g.EndedAdmins, g.SignedAdmins, g.SignedEpoch, g.Ledger.Missed)
	w.flag(g.Unconfirmed)
	w.flag(g.LacksLogKeys)
	w.time(g.BlockDue, g.RetryAt, g.RetryPause)
	w.uint32(g.SignedSerial)
	w.roster(g.Roster)
	w.bytes(g.LogKeys.Append(nil))
	addition := func(a groups.Addition) { w.key(a.Key); w.uint32(a.Since, a.Serial); w.key(a.By) }
	writeList(w, g.Ledger.Removed, func(r roster.Removal) { w.key(r.Key); w.uint32(r.Epoch) })
	writeList(w, g.Ledger.Witnesses, w.roster)
	writeList(w, g.Ledger.Joined, addition)
	writeList(w, g.Ledger.Overtaken, addition)
	writeList(w, g.Untold, func(n groups.Notice) { w.key(n.Peer); w.flag(n.WithKey) })
	writeList(w, g.Invited, func(i groups.Invitation) { w.key(i.Peer); w.flag(i.Again) })
	writeList(w, g.Asked, w.key)
	w.b = append(w.b, byte(len(g.Keys)))
	for _, k := range g.Keys {
		w.time(k.Replaced)
		w.b = append(w.b, k.Key.Content().Data...)
	}
	writeList(w, g.Members, w.key)
	for _, r := range g.Retained {
		w.uint32(r.Epoch)
		w.b = append(binary.BigEndian.AppendUint16(w.b, uint16(len(r.Name))), r.Name...)
	}
	return w.b
}

func decodeGroup(owner crypto.PublicKey, b []byte) (*groups.State, error) {
	g, r := &groups.State{Owner: owner}, newRecordReader(b)
	version := 1
	if len(b) > 0 && b[0] == 0 {
		version = int(r.Next(2)[1])
	}
	var untold bool
	var removed []crypto.PublicKey
	switch {
	case version == 3 || version == groupVersion:
		decodeGroupHead(g, r, version)
	case version == 2:
		g.Ended, untold, g.Roster, g.LogKeys = r.Uint32(), r.flag(), r.roster(), r.logKeys()
		g.Asked, removed = splitKeys(r.bytes()), splitKeys(r.bytes())
	case len(b) == 0 || b[0] == 0:
		return nil, ErrRecord
	}
	for range r.Uint8() {
		replaced := r.time()
		key, err := crypto.ParseGroupKey(r.Next(groupKeySize))
		g.Keys, r.Failed = append(g.Keys, groups.Key{Key: key, Replaced: replaced}), r.Failed || err != nil
	}
	g.Members = readList(r, r.key)
	for len(r.Rest) > 0 && !r.Failed {
		epoch := r.Uint32()
		g.Retained = append(g.Retained, groups.RetainedName{Epoch: epoch, Name: string(r.Next(int(r.Uint16())))})
	}
	if r.Failed {
		return nil, ErrRecord
	}
	if version < 3 {
		g.Upgrade(removed, untold)
	}
	return g, nil
}

func decodeGroupHead(g *groups.State, r *recordReader, version int) {
	g.Ended, g.EndedAdmins, g.SignedAdmins, g.SignedEpoch, g.Ledger.Missed = r.Uint32(), r.Uint32(), r.Uint32(), r.Uint32(), r.Uint32()
	g.Unconfirmed, g.LacksLogKeys = r.flag(), r.flag()
	g.BlockDue, g.RetryAt, g.RetryPause = r.time(), r.time(), r.time()
	if version > 3 {
		g.SignedSerial = r.Uint32()
	}
	g.Roster, g.LogKeys = r.roster(), r.logKeys()
	addition := func() groups.Addition {
		return groups.Addition{Key: r.key(), Since: r.Uint32(), Serial: r.Uint32(), By: r.key()}
	}
	g.Ledger.Removed = readList(r, func() roster.Removal { return roster.Removal{Key: r.key(), Epoch: r.Uint32()} })
	g.Ledger.Witnesses = readList(r, r.roster)
	r.Failed = r.Failed || slices.Contains(g.Ledger.Witnesses, nil)
	g.Ledger.Joined, g.Ledger.Overtaken = readList(r, addition), readList(r, addition)
	g.Untold = readList(r, func() groups.Notice { return groups.Notice{Peer: r.key(), WithKey: r.flag()} })
	g.Invited = readList(r, func() groups.Invitation { return groups.Invitation{Peer: r.key(), Again: r.flag()} })
	g.Asked = readList(r, r.key)
}

func splitKeys(b []byte) (keys []crypto.PublicKey) {
	for ; len(b) >= 32; b = b[32:] {
		keys = append(keys, crypto.PublicKey(b))
	}
	return keys
}
