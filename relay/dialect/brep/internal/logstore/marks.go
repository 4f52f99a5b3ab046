package logstore

import (
	"context"
	"encoding/binary"
	"errors"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

// A mark in the State says that a member has used or left a group. Its key is the member's key ‖ the group's
// address. Its value is empty for a use, and otherwise leftMarkVersion ‖ epoch u32. Listings read the marks from
// the State, so all nodes of a cluster see the same.
const (
	marksBucket = "brep-used-groups-v1"
	markSize    = len(crypto.PublicKey{}) + len(logs.Group{})

	markSharePeriod = 24 * time.Hour // see fairshare.Guard.Allow

	leftMarkVersion = 1

	// maxMarks is more than can be listed, so that refused invitations do not hide the marks of used groups.
	maxMarks = 4 * maxUsedGroups
)

var errStateSpace = &relay.Refusal{Code: relay.CodeStorageFull, Reason: "the relay has no room to record this; try again later"}

func markOf(key crypto.PublicKey, address logs.Group) string {
	return string(key[:]) + string(address[:])
}

func parseMark(name string) (key crypto.PublicKey, address logs.Group, ok bool) {
	if len(name) != markSize {
		return key, address, false
	}
	copy(address[:], name[copy(key[:], name):])
	return key, address, true
}

// A mark is a decoded value of marksBucket.
type mark struct {
	leftIn uint32 // the epoch up to which the member has left, or zero if it has used the group
}

// decodeMark decodes a value of marksBucket. A value of an unknown version counts as a use of the group, so that it is kept.
func decodeMark(value []byte) mark {
	if len(value) != 1+4 || value[0] != leftMarkVersion {
		return mark{}
	}
	return mark{leftIn: binary.BigEndian.Uint32(value[1:])}
}

func (m mark) encode() []byte {
	if m.isUse() {
		return nil
	}
	return binary.BigEndian.AppendUint32([]byte{leftMarkVersion}, m.leftIn)
}

func (m mark) isUse() bool { return m.leftIn == 0 }

// hasLeft reports whether a member that has joined in the given epoch has left since.
func (m mark) hasLeft(joinedIn uint32) bool { return !m.isUse() && joinedIn <= m.leftIn }

func (k *keeper) getMark(ctx context.Context, key crypto.PublicKey, address logs.Group) (m mark, found bool, err error) {
	value, found, err := k.State.Get(ctx, marksBucket, markOf(key, address))
	return decodeMark(value), found, err
}

// putMark stores a mark of the peer.
func (s *Session) putMark(address logs.Group, m mark, isNew bool) error {
	return s.putState(s.conn.Context(), marksBucket, markOf(s.key, address), m.encode(), isNew)
}

// putState stores a mark or a key of the catalog. The peer's source is charged for a new one.
func (s *Session) putState(ctx context.Context, bucket, key string, value []byte, isNew bool) error {
	k := s.keeper
	if isNew {
		k.scanner.want() // it also deletes those that are no longer needed
		if !k.stateShare.AllowIn(k.State, s.conn.Source(), len(bucket)+len(key)+len(value), markSharePeriod) {
			s.conn.Limited("StateBytes")
			return errStateSpace
		}
	}
	err := k.State.Put(ctx, bucket, key, value)
	if errors.Is(err, inbox.ErrStorageFull) {
		s.conn.Limited("StateBytes")
		return errStateSpace
	}
	return err
}

// A markCheck says when a session has checked its mark. While it is the same, the mark need not be checked again.
type markCheck struct {
	roster     [16]byte
	departures uint64 // see keeper.departures

	// In a cluster, the key may have left on another node, whose announcement could arrive after the next use. So
	// the mark is checked for each batch of frames, like the roster.
	batch uint32
}

// markUsed records that the peer has used a group that the session holds, and whose roster has admitted it.
// Only the first use, and the first after leaving, is written. If there is no room, the index alone remembers it.
func (s *Session) markUsed(g *group) {
	k, v, r := s.keeper, s.visits[g.address], g.roster.Load()
	if r == nil {
		return
	}
	s.catalogUsed(g)
	if r.Admins.Owner == s.key {
		return
	}
	check := markCheck{roster: r.ID, departures: k.departures.Load()}
	if k.Clustered {
		check.batch = v.batch
	}
	if v.marked == check {
		return
	}
	v.marked = check
	known := k.index.setUsed(s.key, g.address)
	if known && !k.Clustered {
		return
	}
	old, found, err := k.getMark(s.conn.Context(), s.key, g.address)
	if err == nil && (!found || !old.isUse()) {
		err = s.putMark(g.address, mark{}, !found)
	}
	if err == nil || !found && errors.Is(err, errStateSpace) {
		return
	}
	// The store may still say that the key has left, so the next use must try again.
	v.marked = markCheck{}
	k.index.unsetUsed(s.key, g.address)
	if !errors.Is(err, errStateSpace) {
		s.conn.StoreFailed(err)
	}
}

// marks returns the marks of a key, up to maxMarks.
func (k *keeper) marks(ctx context.Context, key crypto.PublicKey) (map[logs.Group]mark, error) {
	marks, prefix := make(map[logs.Group]mark), string(key[:])
	for item, err := range k.State.Range(ctx, marksBucket, prefix) {
		if err != nil {
			return nil, err
		}
		if !strings.HasPrefix(item.Key, prefix) || len(marks) == maxMarks {
			break
		}
		if _, address, ok := parseMark(item.Key); ok {
			marks[address] = decodeMark(item.Value)
		}
	}
	return marks, nil
}

// EraseMarks forgets which groups the peer has used or left.
func (s *Session) EraseMarks(ctx context.Context) error {
	k := s.keeper
	k.index.clearUsed(s.key)
	for _, h := range s.visits {
		h.marked = markCheck{}
	}
	for {
		marks, err := k.marks(ctx, s.key)
		if len(marks) == 0 {
			return err
		}
		for address := range marks {
			if err := k.State.Delete(ctx, marksBucket, markOf(s.key, address)); err != nil {
				return err
			}
		}
	}
}

// sweepMarks deletes the marks of keys that are no longer on their group's roster.
func (k *keeper) sweepMarks(ctx context.Context) error {
	for item, err := range k.State.Range(ctx, marksBucket, "") {
		if err != nil {
			return err
		}
		key, address, ok := parseMark(item.Key)
		if _, listed := k.index.lookup(key, address); listed || !ok {
			continue
		}
		r, err := k.reload(ctx, address, nil)
		if err == nil && (r == nil || !r.Has(key)) {
			err = k.State.Delete(ctx, marksBucket, item.Key)
		}
		if err != nil && !errors.Is(err, errStoredRoster) {
			return err
		}
	}
	return nil
}
