// Package logstore keeps the rosters, logs and snapshots of groups in a relay's inbox, and answers the
// frames of spec logs.md.
//
// A [Session] serves one connection. The sessions of a server share a keeper, which caches the rosters of the groups
// that were used last, and has a tail for each log that is being read.
//
// # The path of an entry
//
//  1. Session.append checks it and passes it to the store, without waiting for the commit.
//  2. After the commit, the appender confirms it and adds it to the log's tail.
//  3. tail.deliver puts it into the send queue of each read that has caught up.
//
// If the entry is large or another node's, or if the store does not say what precedes it, the tail is only woken in step 2.
// The refresher then reads the store, once for all reads, and does step 3.
//
// A read that is behind, or cannot take an entry at once, gets turns on a goroutine of its session (send.go). A turn sends
// one page from the tail or the store. A second goroutine serves the reads that wait for memory; see turnMemory.
//
// Readers get every confirmed entry before they hear that the group has moved.
//
// # Other parts
//
// To list a key's groups, the keeper has an index of all rosters in memory, which a scanner fills from the
// store. Only the marks that say who has used or left a group are stored in addition to the rosters, and a
// catalog of the groups if the store cannot list them.
//
// A [Listener] sends a connection the notices of changed rosters, which the keeper's notifier derives from the
// announcements of all nodes.
//
// Locks are taken in this order: group.changing and the cluster's lock, tail.checking, group.loading, then keeper.mu or
// tail.mu, then Session.mu. Those before keeper.mu are held during calls of the store. A place in keeper.loads is taken
// before all of them, and index.mu, scanner.mu and refresher.mu are leaves. A read waits for the memory of a page before
// all of them too, and for that of a load before group.loading. Under notifier.mu, only Listener.mu is taken.
package logstore

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/memlimit"
	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/putretry"
)

// A keeper is what the sessions of a server share. It is safe for concurrent use.
type keeper struct {
	*host.Server
	store     store
	space     *space
	appends   appender
	puts      *putretry.Repeater // puts repeats the puts of appends.
	refresher refresher
	cached    cacheBudget
	readPool  *budget.Pool // see readCharge
	notifier  *notifier

	lister     inbox.Lister // nil if the store is none; see catalogBucket
	index      *index
	scanner    scanner
	loads      lock // has maxLoads places; see reload
	stateShare fairshare.Guard
	departures atomic.Uint64 // counts the marks of leaving that this node has stored; see markCheck

	mu      sync.Mutex
	groups  map[logs.Group]*group // those in use, and those in unused
	unused  groupCache
	asked   *ttlcache.Cache[logs.ID, bool]     // documents whose snapshot was asked for; true until an anchor is added
	cramped *ttlcache.Cache[logs.ID, struct{}] // documents that could not grow, until their snapshot is asked for
	splits  *ttlcache.Cache[splitKey, *splitRoster]
}

var _ host.Keeper = (*keeper)(nil)

// keeperOf returns the keeper of a port's server.
func keeperOf(port *relay.Port) *keeper {
	server, _ := host.Of(port)
	return port.Shared(relay.RealmLog, func() any { return newKeeper(server) }).(*keeper)
}

func newKeeper(server *host.Server) *keeper {
	k := &keeper{
		Server: server, store: store{server.Inbox}, space: newSpace(server),
		groups: make(map[logs.Group]*group), asked: ttlcache.New[logs.ID, bool](1 << 14),
		splits: newSplitCache(), index: newIndex(memlimit.Share(32, 1<<30)), loads: make(lock, maxLoads),
	}
	k.cramped = ttlcache.New[logs.ID, struct{}](1 << 14)
	k.puts = putretry.New(server.StoreFailed)
	k.readPool = newReadPool(server.LimitSources)
	k.cached.limit, k.unused.limit = int(memlimit.Share(32, 32<<20)), int(memlimit.Share(64, 256<<20))
	k.notifier = newNotifier(k)
	k.refresher.keeper = k
	k.lister, _ = inbox.As[inbox.Lister](server.Inbox)
	k.scanner.keeper, k.scanner.announced = k, make(map[logs.Group]struct{})
	return k
}

// acquire returns a group, which the caller must release.
func (k *keeper) acquire(address logs.Group) *group {
	k.mu.Lock()
	defer k.mu.Unlock()
	g := k.groups[address]
	if g == nil {
		g = newGroup(k, address)
		k.groups[address] = g
	}
	k.unused.remove(g)
	g.users++
	return g
}

// release keeps a group that has a roster cached for its next user, as far as there is memory.
func (k *keeper) release(g *group) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if g.users--; g.users > 0 {
		return
	}
	if g.roster.Load() == nil {
		delete(k.groups, g.address)
		return
	}
	k.unused.add(g)
	for old := k.unused.evict(); old != nil; old = k.unused.evict() {
		delete(k.groups, old.address)
	}
}

// follow adds a read to the tail of a log, until unfollow.
func (k *keeper) follow(r *read, log logs.ID) {
	g := k.acquire(log.Group())
	k.mu.Lock()
	if g.tails == nil {
		g.tails = make(map[logs.ID]*tail)
	}
	if g.tails[log] == nil {
		g.tails[log] = newTail(g, log)
	}
	r.tail = g.tails[log]
	r.tail.users++
	k.mu.Unlock()
	r.tail.add(r)
	k.Reads.Add(1)
}

func (k *keeper) unfollow(r *read) {
	t, g := r.tail, r.tail.group
	t.remove(r)
	defer k.release(g)
	k.mu.Lock()
	defer k.mu.Unlock()
	t.users--
	if t.users == 0 {
		if delete(g.tails, t.log); len(g.tails) == 0 {
			g.tails = nil // a map never shrinks
		}
		t.share.close(&k.cached)
	}
	k.Reads.Add(-1)
}

// tailOf returns the tail of a log, or nil if nobody reads that.
func (k *keeper) tailOf(log logs.ID) *tail {
	k.mu.Lock()
	defer k.mu.Unlock()
	if g := k.groups[log.Group()]; g != nil {
		return g.tails[log]
	}
	return nil
}

// Wake implements host.Keeper.
func (k *keeper) Wake(a inbox.Address) {
	name, _ := a.Key()
	id := logs.ID(name)
	switch id.Kind() {
	case logs.KindRoster:
		k.index.invalidate(id.Group())
		if k.Clustered {
			k.scanner.announce(id.Group())
		}
		k.notifier.announce(id)
	case kindRemoval:
		k.notifier.announce(id)
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	switch g := k.groups[id.Group()]; {
	case g == nil:
	case id.Kind() == logs.KindRoster:
		g.wake()
	case id.Kind() == kindReservation:
		g.reserve()
	case id.Kind() == kindDeletion:
		if t := g.tails[withKind(id, logs.KindFeed)]; t != nil {
			t.outdated.Store(true)
			t.wake()
		}
	case g.tails[id.Log()] == nil:
	case id.Kind() == logs.KindSnapshot:
		g.tails[id.Log()].snapshotDoubts.Add(1)
		g.tails[id.Log()].wake()
	default:
		g.tails[id].wake()
	}
}

// MayRead implements host.Keeper.
func (k *keeper) MayRead(ctx context.Context, log, key [32]byte) (bool, error) {
	g := k.acquire(logs.ID(log).Group())
	defer k.release(g)
	_, err := g.admit(ctx, key)
	if errors.Is(err, errNotMember) { // another node may just have added the key
		g.doubt()
		_, err = g.admit(ctx, key)
	}
	if errors.Is(err, errNotMember) {
		return false, nil
	}
	return err == nil, err
}

// WakeAll implements host.Keeper. It makes idle readers renew their rosters, notice what has expired,
// and get requests for snapshots. It also starts a scan that is due.
func (k *keeper) WakeAll() {
	k.scanner.startIfDue()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.asked.Sweep(time.Now())
	k.cramped.Sweep(time.Now())
	k.splits.Sweep(time.Now())
	var tails []*tail
	for _, g := range k.groups {
		g.reload()
		for _, t := range g.tails {
			t.snapshotDoubts.Add(1)
			tails = append(tails, t)
		}
	}
	k.refresher.addRoutine(tails)
}

// AnnouncementsLost implements host.Keeper.
func (k *keeper) AnnouncementsLost() {
	k.WakeAll()
	k.notifier.announceLoss()
}

// A lock is a mutex whose waiters can give up.
type lock chan struct{}

func newLock() lock { return make(lock, 1) }

func (l lock) acquire(ctx context.Context) error {
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l lock) release() { <-l }
