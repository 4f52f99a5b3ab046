package logstore

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
)

// A group caches the roster of a group that is in use, and serializes the changes other than appends. It is
// safe for concurrent use.
type group struct {
	keeper  *keeper
	address logs.Group

	// Guarded by keeper.mu.
	users  int
	tails  map[logs.ID]*tail
	unused *list.Element // its place in a groupCache, or nil

	changing lock // see change
	loading  lock // held while a roster or snapshot is read or replaced, when a store may show neither version

	roster         atomic.Pointer[storedRoster] // nil if there is none
	doubts, loaded atomic.Uint64                // the roster is current if they are equal
	mayBeGone      atomic.Bool                  // it may have expired or been erased
	cataloged      atomic.Bool                  // see Session.catalogUsed
	renewAfter     atomic.Int64                 // Unix time; see renew
	foundUnmoved   atomic.Pointer[time.Time]    // when the last load began that found no move; see moveLease
	moveReported   atomic.Bool                  // a read of this node may have reported the move
	reservedUntil  atomic.Pointer[time.Time]    // see reserve; nil once the owner has signed a roster
	committing     atomic.Int32                 // appends that have begun and are not answered
}

// A storedRoster is a roster without its encoding and key block.
type storedRoster struct {
	roster.Roster
	seq     uint64
	size    int
	expires time.Time
	since   time.Time   // see keeper.groupStart
	move    *storedMove // nil unless the group has moved

	hasEnded bool // see flagEnded
}

func newGroup(k *keeper, address logs.Group) *group {
	g := &group{keeper: k, address: address, changing: newLock(), loading: newLock()}
	g.doubts.Store(1)
	return g
}

// cost returns the memory of the group with its roster, in whole KiB so that it rarely changes.
func (g *group) cost() int {
	const fixed, perMember, perAdmin = 1800, 36, 32
	n := fixed
	if r := g.roster.Load(); r != nil {
		n += perMember*cap(r.Members) + perAdmin*cap(r.Admins.Keys)
	}
	if m := g.move(); m != nil {
		n += 2 * len(m.encoded)
	}
	return (n + 1023) &^ 1023
}

// wake makes all tails check the roster. The caller holds keeper.mu.
func (g *group) wake() {
	g.reload()
	for _, t := range g.tails {
		t.wake()
	}
}

// reload makes the next call of current ask the store.
func (g *group) reload() {
	g.mayBeGone.Store(true)
	g.doubts.Add(1)
}

// doubt makes the next call of current see every change that another node has committed by now. The
// announcement of a change may arrive later than its effects.
func (g *group) doubt() {
	if g.keeper.Clustered {
		g.doubts.Add(1)
	}
}

// current returns the roster, or nil. Concurrent callers share one call of the store, which transfers
// nothing if the roster is unchanged.
func (g *group) current(ctx context.Context) (*storedRoster, error) {
	if doubts := g.doubts.Load(); g.loaded.Load() < doubts {
		if err := g.loading.acquire(ctx); err != nil {
			return nil, err
		}
		defer g.loading.release()
		if g.loaded.Load() < doubts {
			doubts = g.doubts.Load()
			began := time.Now()
			if err := g.load(ctx); err != nil {
				g.mayBeGone.Store(true)
				return nil, err
			}
			if g.move() == nil {
				g.foundUnmoved.Store(&began)
				g.moveReported.Store(false)
			}
			g.keeper.index.put(g.address, g.roster.Load())
			g.loaded.Store(doubts)
		}
	}
	return g.roster.Load(), nil
}

// known is current without I/O. It also returns nil if the store would have to be asked.
func (g *group) known() *storedRoster {
	if g.loaded.Load() < g.doubts.Load() {
		return nil
	}
	return g.roster.Load()
}

func (g *group) load(ctx context.Context) error {
	id, old, from := g.address.Roster(), g.roster.Load(), uint64(0)
	if old != nil {
		from = old.seq + 1
	}
	mayBeGone := g.mayBeGone.Swap(false)
	e, err := g.keeper.store.latest(ctx, id, from)
	switch {
	case e != nil:
		_, r, err := parseStoredRoster(e)
		if err != nil {
			return err
		}
		r.Encoded, r.KeyBlock = nil, nil
		stored := &storedRoster{Roster: *r, seq: e.Seq, size: len(e.Data), expires: e.Expires, since: g.keeper.storedStart(e)}
		stored.hasEnded = e.Flags&flagEnded != 0
		if e.Flags&flagNoMove == 0 {
			if err := g.loadMove(ctx, stored); err != nil {
				return err
			}
		}
		g.roster.Store(stored)
		g.cataloged.Store(false)
		if r.Signer == r.Admins.Owner {
			g.reservedUntil.Store(nil)
		}
	case err == nil && old != nil && mayBeGone:
		var isGone bool
		isGone, err = g.keeper.store.isGone(ctx, id)
		if isGone {
			g.roster.Store(nil)
		}
	}
	return err
}

// parseRoster decodes and verifies the payload of a ROSTER frame.
func parseRoster(payload []byte) (r *roster.Roster, repair bool, err error) {
	if len(payload) == 0 || payload[0] > 1 {
		return nil, false, roster.ErrMalformed
	}
	r, err = roster.Parse(payload[1:])
	return r, payload[0] == 1, err
}

var errStoredRoster = errors.New("invalid roster in the store")

func parseStoredRoster(e *inbox.Entry) (frame.Brep, *roster.Roster, error) {
	f, _ := frame.DecodeBrep(e.Data)
	r, _, err := parseRoster(f.Payload)
	if err != nil {
		return f, nil, fmt.Errorf("%w: %w", errStoredRoster, err)
	}
	return f, r, nil
}

// admit returns the roster if key is on it, and otherwise errNotMember.
func (g *group) admit(ctx context.Context, key crypto.PublicKey) (*storedRoster, error) {
	r, err := g.current(ctx)
	switch {
	case err != nil:
		return nil, err
	case r == nil || !r.Has(key):
		return nil, errNotMember
	}
	return r, nil
}

// rosterFor returns the roster ID for a reply to key.
func (g *group) rosterFor(key crypto.PublicKey) (id [16]byte) {
	if r := g.roster.Load(); r != nil && r.Has(key) {
		return r.ID
	}
	return id
}

// change calls f while nobody else, on any node, replaces the roster or a snapshot or erases a log. The
// context of f does not end with the caller's, because a write could then take effect after the next
// holder has read.
func (g *group) change(ctx context.Context, f func(context.Context) error) error {
	if err := g.changing.acquire(ctx); err != nil {
		return err
	}
	defer g.changing.release()
	if shared, ok := g.keeper.State.(inbox.SharedState); ok {
		unlock, err := shared.Lock(ctx, "log/"+string(g.address[:]))
		if err != nil {
			return err
		}
		defer unlock()
	}
	g.doubt()
	return f(g.keeper.Context)
}

// latest returns the stored roster or snapshot with the given ID, or nil.
func (g *group) latest(ctx context.Context, id logs.ID) (*inbox.Entry, error) {
	if err := g.loading.acquire(ctx); err != nil {
		return nil, err
	}
	defer g.loading.release()
	return g.keeper.store.latest(ctx, id, 0)
}

// replace stores a roster, move or snapshot, and then deletes the previous one. It is called within change.
func (g *group) replace(ctx context.Context, e *inbox.Entry, p logspace.Priority) error {
	if err := g.loading.acquire(ctx); err != nil {
		return err
	}
	defer g.loading.release()
	s, isRoster := g.keeper.store, e.To == addressOf(g.address.Roster())
	if isRoster {
		defer g.doubts.Add(1)
	}
	seq, err := s.put(ctx, e, inbox.Quota{})
	isMove := e.To == addressOf(g.address.Move())
	if (isRoster || isMove) && errors.Is(err, inbox.ErrStorageFull) {
		seq, err = s.putReplacement(ctx, e, isMove || p == logspace.Removal)
	}
	if err == nil {
		if _, err = s.deleteBefore(ctx, e.To, seq); errors.Is(err, inbox.ErrStorageFull) {
			return nil // the later entry counts
		}
	}
	return err
}

// members yields the owner and the members of the latest roster that is known.
func (g *group) members(yield func([32]byte) bool) {
	r := g.roster.Load()
	if r == nil || !yield(r.Admins.Owner) {
		return
	}
	for _, m := range r.Members {
		if !yield(m.Key) {
			return
		}
	}
}

// holdsDeviceLogs reports whether the group exists only for the devices of its owner.
func (g *group) holdsDeviceLogs() bool {
	r := g.roster.Load()
	return r != nil && len(r.Members) == 0 && roster.IsDeviceGroup(r.Admins.Group)
}
