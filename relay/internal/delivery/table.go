package delivery

import (
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/relay/msg"
)

const shards = 64

// A table finds recipients by address. Its locks are held only for a map operation.
type table struct {
	router *Router
	seed   maphash.Seed
	shards [shards]shard
}

type shard struct {
	mu         sync.RWMutex
	recipients map[msg.Address]*recipient
}

func (t *table) init(r *Router) {
	t.router, t.seed = r, maphash.MakeSeed()
	for i := range t.shards {
		t.shards[i].recipients = make(map[msg.Address]*recipient)
	}
}

func (t *table) shard(a msg.Address) *shard { return &t.shards[maphash.String(t.seed, a.Name)%shards] }

// find returns the recipient with an address, or nil. If it is removed meanwhile, it has no
// sessions.
func (t *table) find(a msg.Address) *recipient {
	sh := t.shard(a)
	sh.mu.RLock()
	rc := sh.recipients[a]
	sh.mu.RUnlock()
	return rc
}

// acquire returns the recipient with an address, creating it if necessary. It stays in the table
// until it is released.
func (t *table) acquire(a msg.Address) *recipient {
	sh := t.shard(a)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	rc := sh.recipients[a]
	if rc == nil {
		a.Name = strings.Clone(a.Name) // it may point into a read buffer
		rc = &recipient{router: t.router, addr: a}
		sh.recipients[a] = rc
	}
	rc.refs++
	return rc
}

func (t *table) release(rc *recipient) {
	sh := t.shard(rc.addr)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if rc.refs--; rc.refs == 0 {
		delete(sh.recipients, rc.addr)
		rc.removed.Store(true)
	}
}

// list returns the recipients that are in the table.
func (t *table) list() (all []*recipient) {
	for i := range t.shards {
		sh := &t.shards[i]
		sh.mu.RLock()
		all = slices.AppendSeq(all, maps.Values(sh.recipients))
		sh.mu.RUnlock()
	}
	return all
}

func (t *table) len() (n int) {
	for i := range t.shards {
		sh := &t.shards[i]
		sh.mu.RLock()
		n += len(sh.recipients)
		sh.mu.RUnlock()
	}
	return n
}
