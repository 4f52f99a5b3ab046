// Package pool gives the entries of one inbox to several sessions, its workers (spec pools.md).
//
// A server has one dispatcher for each address with workers, which runs these goroutines:
//
//   - The indexer reads each entry once, and adds it to the index of waiting jobs.
//   - Each worker's feeder takes jobs from the index, reads them again, and queues them for the peer.
//   - The settler writes what has become of jobs to the stores, in batches, and then forgets them or returns them to the index.
//
// A job is "taken" from when a feeder has picked it until the settler is done with it. During that time, only the
// goroutine that currently owns the job uses it.
//
// The locks are taken in the order Table.mu, dispatcher.mu. Both may be taken under the locks of delivery, so nothing
// outside this package, except the task group, is called while they are held.
package pool

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Config holds what a Table depends on.
type Config struct {
	Context     context.Context // Context is used for calls to the stores.
	Inbox       inbox.Store
	State       inbox.State
	Router      Router
	Ledger      *ledger.Ledger
	Tasks       *tasks.Group
	StoreFailed func(error)

	// Member returns the server's current membership in its cluster. It is nil for a single server.
	Member func() (Member, error)

	WindowMessages, WindowBytes int // see relay.Limits
}

// A Router is what a Table needs of delivery.Router.
type Router interface {
	Watch(msg.Address) (stored <-chan struct{}, cancel func())
	Rescan(msg.Address)
	HasReceiver(msg.Address) bool
	Remove(ctx context.Context, a msg.Address, seqs ...uint64) (int, error)
	Notify(msg.Address, msg.Notice, *sendq.Flusher)
	Open(*inbox.Entry) (msg.Message, sendq.Meta)
	CountDisplaced(inbox.Result, msg.ID)
}

// A Member is one membership of a node. The node's leases end when the membership does.
type Member interface {
	Err() error

	// Announce makes the other nodes call Table.Removed if leased is true, and otherwise Table.Released.
	Announce(a msg.Address, seqs []uint64, leased bool)
}

// A Table holds the pools of a server. It is safe for concurrent use.
type Table struct {
	config     Config
	started    int64 // in ms since 1970
	stateShare fairshare.Guard

	failed, buried atomic.Uint64 // see Stats

	mu          sync.RWMutex
	dispatchers map[msg.Address]*dispatcher // the latest of each address
	deserted    []msg.Address               // the pools that have lost their last worker, oldest first
}

// New returns a table without pools.
func New(config Config) *Table {
	return &Table{config: config, started: time.Now().UnixMilli(), dispatchers: make(map[msg.Address]*dispatcher)}
}

// Join adds a worker to the pool of an address. The caller must close the worker.
func (t *Table) Join(a msg.Address, link Link) *Worker {
	t.mu.Lock()
	defer t.mu.Unlock()
	previous := t.dispatchers[a]
	if previous != nil {
		if w := previous.join(link); w != nil {
			return w
		}
	}
	d := newDispatcher(t, a, link)
	t.dispatchers[a] = d
	t.setDeserted(a, false)
	w := d.join(link)
	t.config.Tasks.Go(func() {
		defer close(d.done)
		defer t.remove(d)
		if previous != nil {
			<-previous.done
		}
		d.run()
	})
	return w
}

func (t *Table) remove(d *dispatcher) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.dispatchers[d.address] == d {
		delete(t.dispatchers, d.address)
		t.setDeserted(d.address, true)
	}
}

func (t *Table) find(a msg.Address) *dispatcher {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.dispatchers[a]
}

func (t *Table) list() []*dispatcher {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.dispatchers))
}

// Rescan makes the pool of an address, if there is one, read its inbox again.
func (t *Table) Rescan(a msg.Address) {
	if d := t.find(a); d != nil {
		d.rescan()
	}
}

// RescanAll is Rescan for every pool.
func (t *Table) RescanAll() {
	for _, d := range t.list() {
		d.rescan()
	}
}

// Removed reports that entries have been deleted, or leased by another node.
func (t *Table) Removed(a msg.Address, seqs []uint64) {
	if d := t.find(a); d != nil {
		d.forget(seqs)
	}
}

// Released reports that entries can be read again. If seqs is empty, it reports instead that there is room for a dead job.
func (t *Table) Released(a msg.Address, seqs []uint64) {
	switch d := t.find(a); {
	case d != nil && len(seqs) == 0:
		d.retryBurial()
	case d != nil && d.isStarted():
		d.reread(seqs)
	case len(seqs) > 0:
		t.config.Router.Rescan(a)
	}
}

// Sweep deletes the counts of the jobs that have expired or were erased.
func (t *Table) Sweep() { t.config.StoreFailed(t.sweepCounts()) }
