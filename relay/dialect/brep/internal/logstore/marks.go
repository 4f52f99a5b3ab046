package logstore

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// A mark in the State says that a member has used a group. Its key is the member's key ‖ the group's
// address, and its value is empty. Marks are not cached, so all nodes of a cluster see the same.
const (
	marksBucket = "brep-used-groups-v1"
	markSize    = len(crypto.PublicKey{}) + len(logs.Group{})

	markSharePeriod = 24 * time.Hour // see fairshare.Guard.Allow
)

func markOf(key crypto.PublicKey, address logs.Group) string {
	return string(key[:]) + string(address[:])
}

func parseMark(mark string) (key crypto.PublicKey, address logs.Group, ok bool) {
	if len(mark) != markSize {
		return key, address, false
	}
	copy(address[:], mark[copy(key[:], mark):])
	return key, address, true
}

// markUsed records that the peer has used a group that the session holds, and whose roster has admitted it.
// Only the first use is written. If that fails, the index alone remembers it.
func (s *Session) markUsed(g *group) {
	k, h, r := s.keeper, s.visits[g.address], g.roster.Load()
	if k.lister == nil || r == nil || r.Admins.Owner == s.key || h.marked == r.ID {
		return
	}
	if h.marked = r.ID; k.index.setUsed(s.key, g.address) {
		return
	}
	ctx, mark := s.conn.Context(), markOf(s.key, g.address)
	_, found, err := k.State.Get(ctx, marksBucket, mark)
	if err == nil && !found {
		k.scanner.want() // it also deletes the marks that are no longer needed
		err = inbox.ErrStorageFull
		if k.markShare.AllowIn(k.State, s.conn.Source(), len(marksBucket)+markSize, markSharePeriod) {
			err = k.State.Put(ctx, marksBucket, mark, nil)
		}
	}
	if errors.Is(err, inbox.ErrStorageFull) {
		s.conn.Limited("StateBytes")
	} else if err != nil {
		s.conn.StoreFailed(err)
	}
}

// marks returns the groups that a key has used, up to maxUsedGroups.
func (k *keeper) marks(ctx context.Context, key crypto.PublicKey) (map[logs.Group]bool, error) {
	used, prefix := make(map[logs.Group]bool), string(key[:])
	for item, err := range k.State.Range(ctx, marksBucket, prefix) {
		if err != nil {
			return nil, err
		}
		if !strings.HasPrefix(item.Key, prefix) || len(used) == maxUsedGroups {
			break
		}
		if _, address, ok := parseMark(item.Key); ok {
			used[address] = true
		}
	}
	return used, nil
}

// EraseMarks forgets which groups the peer has used.
func (s *Session) EraseMarks(ctx context.Context) error {
	k := s.keeper
	k.index.clearUsed(s.key)
	for _, h := range s.visits {
		h.marked = [16]byte{}
	}
	for {
		used, err := k.marks(ctx, s.key)
		if len(used) == 0 {
			return err
		}
		for address := range used {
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
