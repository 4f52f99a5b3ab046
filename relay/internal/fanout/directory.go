package fanout

import (
	"hash/maphash"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/relay/msg"
)

// A directory maps each name to a group or to an alias.
type directory struct {
	seed   maphash.Seed
	shards [shards]directoryShard
}

type directoryShard struct {
	mu      sync.RWMutex
	groups  map[msg.Address]*group
	aliases map[msg.Address]*alias // changed only under Groups.moving as well
}

func (d *directory) init() {
	d.seed = maphash.MakeSeed()
	for i := range d.shards {
		d.shards[i].groups = make(map[msg.Address]*group)
		d.shards[i].aliases = make(map[msg.Address]*alias)
	}
}

func (d *directory) shard(name msg.Address) *directoryShard {
	return &d.shards[maphash.String(d.seed, name.Name)%shards]
}

// find follows unexpired aliases, and returns the final name and its group, which may be nil. It
// locks one shard at a time. Since rename locks both, either name always leads to the members.
func (d *directory) find(name msg.Address) (msg.Address, *group) {
	for {
		sh := d.shard(name)
		sh.mu.RLock()
		g, next := sh.groups[name], (*alias)(nil)
		if len(sh.aliases) > 0 {
			next = sh.aliases[name]
		}
		sh.mu.RUnlock()
		if next == nil || next.expired(time.Now()) {
			return name, g
		}
		name = next.to
	}
}

// alias returns the alias with a name, or nil. The caller holds Groups.moving.
func (d *directory) alias(name msg.Address) *alias { return d.shard(name).aliases[name] }

// rename moves the group a.from to a.to and installs a. The caller holds Groups.moving for writing,
// so nobody else locks two shards.
func (d *directory) rename(a *alias) {
	from, to := d.shard(a.from), d.shard(a.to)
	from.mu.Lock()
	defer from.mu.Unlock()
	if to != from {
		to.mu.Lock()
		defer to.mu.Unlock()
	}
	if g := from.groups[a.from]; g != nil {
		delete(from.groups, a.from)
		if existing := to.groups[a.to]; existing != nil {
			g = merge(g, existing)
		}
		g.mu.Lock()
		g.name = a.to
		g.mu.Unlock()
		to.groups[a.to] = g
	}
	delete(to.aliases, a.to)
	from.aliases[a.from] = a
}

func (d *directory) addAlias(a *alias) {
	sh := d.shard(a.from)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.aliases[a.from] = a
}

func (d *directory) deleteAlias(name msg.Address) {
	sh := d.shard(name)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	delete(sh.aliases, name)
}
