package logstore

import (
	"bytes"
	"maps"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// The memory that the parts of an index take, in bytes.
const (
	summaryCost = 288
	keyCost     = 256
	linkCost    = 40
)

// maxLinks is how many groups of one key the index holds before it drops those that would not be listed.
const maxLinks = 2 * maxUsedGroups

// A summary is what a listing needs to know of a stored roster.
type summary struct {
	logs.GroupRow // Used and Left depend on the key, and are false in the index
	address       logs.Group
	seq           uint64
	size          int
	expires       time.Time
	source        netip.Prefix // source is the source that submitted the roster to this node, if known.
	hasMembers    bool
	hasEnded      bool
	joinedIn      uint32 // depends on the key too; see storedRoster.joinedIn
}

func summarize(address logs.Group, r *storedRoster) summary {
	return summary{
		GroupRow: logs.GroupRow{Owner: r.Admins.Owner, ID: r.Admins.Group, Roster: r.ID},
		address:  address, seq: r.seq, size: r.size, expires: r.expires, hasMembers: len(r.Members) > 0, hasEnded: r.hasEnded,
	}
}

// An index finds the rosters that name a key. It is a cache of the store within a budget of memory, and is
// safe for concurrent use.
//
// When it is full, it forgets the keys that have not listed their groups lately. Once such a key has asked,
// the next scan restores its links.
type index struct {
	budget int64

	mu      sync.Mutex
	cost    int64
	rosters map[logs.Group]*indexedRoster
	askers  *ttlcache.Cache[crypto.PublicKey, *keyLinks] // the keys that have listed their groups lately
	others  *ttlcache.Cache[crypto.PublicKey, *keyLinks]
}

type indexedRoster struct {
	summary
	links   int
	stale   bool // the store may have another roster, or none
	partial bool // some of its links have been dropped
}

// keyLinks has the links of one key, in the order of their groups' addresses.
type keyLinks struct{ links []link }

// A link says that a roster names a key. It is void once the roster has been replaced.
type link struct {
	*indexedRoster
	joinedIn uint32
	used     bool // this node has seen the key use the group
}

// describe returns the roster's summary with the key's epoch of joining.
func (l *link) describe() summary {
	s := l.summary
	s.joinedIn = l.joinedIn
	return s
}

func (k *keyLinks) find(address logs.Group) (int, bool) {
	return slices.BinarySearchFunc(k.links, address, func(l link, a logs.Group) int { return bytes.Compare(l.address[:], a[:]) })
}

func newIndex(budget int64) *index {
	return &index{
		budget: budget, rosters: make(map[logs.Group]*indexedRoster),
		askers: ttlcache.New[crypto.PublicKey, *keyLinks](math.MaxInt),
		others: ttlcache.New[crypto.PublicKey, *keyLinks](math.MaxInt),
	}
}

// put records the roster that the store has for a group, or nil. The caller holds the group's loading lock,
// so that calls are in the order of the store's changes.
func (x *index) put(address logs.Group, r *storedRoster) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if r == nil {
		delete(x.rosters, address)
		return
	}
	old := x.rosters[address]
	v := old
	if old == nil || old.Roster != r.ID {
		v = &indexedRoster{summary: summarize(address, r), partial: true}
		x.rosters[address] = v
		x.cost += summaryCost
	}
	v.hasEnded = r.hasEnded
	if v.seq, v.expires, v.stale = r.seq, r.expires, false; !v.partial {
		return
	}
	v.partial = false
	v.links++ // keeps it in the index until all keys are linked
	x.link(r.Admins.Owner, 0, v, old)
	for _, m := range r.Members {
		x.link(m.Key, r.joinedIn(m.Key), v, old)
	}
	x.release(v)
	x.shrink()
}

// link makes key refer to v, which replaces old.
func (x *index) link(key crypto.PublicKey, joinedIn uint32, v, old *indexedRoster) {
	k := x.linksOf(key)
	if k == nil {
		k = new(keyLinks)
		x.others.Put(key, k, time.Time{})
		x.cost += keyCost
	}
	v.links++
	if i, found := k.find(v.address); found {
		l := k.links[i]
		k.links[i] = link{indexedRoster: v, joinedIn: joinedIn, used: l.used && l.indexedRoster == old}
		x.release(l.indexedRoster)
	} else {
		k.links = slices.Insert(k.links, i, link{indexedRoster: v, joinedIn: joinedIn})
		x.cost += linkCost
	}
	if len(k.links) > maxLinks {
		used, invitations := selectGroups(x.summaries(key, k))
		keep := make(map[logs.Group]bool)
		for _, s := range slices.Concat(used, invitations) {
			keep[s.address] = true
		}
		x.dropLinks(k, func(l link) bool { return !keep[l.address] })
	}
}

func (x *index) release(v *indexedRoster) {
	if v.links--; v.links == 0 {
		if x.cost -= summaryCost; x.rosters[v.address] == v {
			delete(x.rosters, v.address)
		}
	}
}

func (x *index) dropLinks(k *keyLinks, drop func(link) bool) {
	before := len(k.links)
	k.links = slices.DeleteFunc(k.links, func(l link) bool {
		if !drop(l) {
			return false
		}
		l.partial = true
		x.cost -= linkCost
		x.release(l.indexedRoster)
		return true
	})
	if len(k.links) < before {
		k.links = append([]link(nil), k.links...) // frees the spare capacity
	}
}

// shrink forgets keys until the index is within its budget.
func (x *index) shrink() {
	for x.cost > x.budget {
		keys := x.others
		if keys.Len() == 0 {
			keys = x.askers
		}
		key, _ := keys.Oldest()
		x.dropLinks(x.linksOf(key), func(link) bool { return true })
		keys.Remove(key)
		x.cost -= keyCost
	}
}

func (x *index) linksOf(key crypto.PublicKey) *keyLinks {
	k, ok := x.askers.Get(key, time.Time{})
	if !ok {
		k, _ = x.others.Get(key, time.Time{})
	}
	return k
}

// linkOf returns the link between a key and a group's roster, or nil.
func (x *index) linkOf(key crypto.PublicKey, address logs.Group) *link {
	if k := x.linksOf(key); k != nil {
		if i, found := k.find(address); found && k.links[i].indexedRoster == x.rosters[address] {
			return &k.links[i]
		}
	}
	return nil
}

// summaries drops the void links of a key, and describes the others, except those of ended groups.
func (x *index) summaries(key crypto.PublicKey, k *keyLinks) []summary {
	x.dropLinks(k, func(l link) bool { return l.indexedRoster != x.rosters[l.address] })
	var all []summary
	for _, l := range k.links {
		if l.hasEnded && !l.stale {
			continue
		}
		s := l.describe()
		s.Used = l.used || l.Owner == key
		all = append(all, s)
	}
	return all
}

// ask returns the groups of a key, and makes the key the last to be forgotten.
func (x *index) ask(key crypto.PublicKey) []summary {
	x.mu.Lock()
	defer x.mu.Unlock()
	defer x.shrink()
	k := x.linksOf(key)
	if k == nil {
		k = new(keyLinks)
		x.cost += keyCost
	}
	x.others.Remove(key)
	x.askers.Put(key, k, time.Time{})
	// Every client asks, and those without groups must not displace the rest.
	if int64(x.askers.Len())*keyCost > x.budget/4 {
		oldest, _ := x.askers.Oldest()
		if o := x.linksOf(oldest); len(o.links) > 0 {
			x.others.Put(oldest, o, time.Time{})
		} else {
			x.cost -= keyCost
		}
		x.askers.Remove(oldest)
	}
	return x.summaries(key, k)
}

// lookup returns a group's roster if it is known to name the key, and no change has been announced since.
func (x *index) lookup(key crypto.PublicKey, address logs.Group) (summary, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if l := x.linkOf(key, address); l != nil && !l.stale && time.Now().Before(l.expires) {
		return l.describe(), true
	}
	return summary{}, false
}

// complete is like lookup, for a roster whose keys are all linked.
func (x *index) complete(address logs.Group) (summary, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if v := x.rosters[address]; v != nil && !v.stale && !v.partial {
		return v.summary, true
	}
	return summary{}, false
}

func (x *index) addresses() []logs.Group {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Collect(maps.Keys(x.rosters))
}

// invalidate reports that the store may have another roster for a group, or none.
func (x *index) invalidate(address logs.Group) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if v := x.rosters[address]; v != nil {
		v.stale = true
	}
}

func (x *index) setSource(address logs.Group, source netip.Prefix) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if v := x.rosters[address]; v != nil {
		v.source = source
	}
}

// setUsed records that a key has used a group, and reports whether that was known.
func (x *index) setUsed(key crypto.PublicKey, address logs.Group) (known bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if l := x.linkOf(key, address); l != nil {
		known, l.used = l.used, true
	}
	return known
}

// unsetUsed undoes setUsed.
func (x *index) unsetUsed(key crypto.PublicKey, address logs.Group) {
	x.mu.Lock()
	defer x.mu.Unlock()
	l := x.linkOf(key, address)
	if l != nil {
		l.used = false
	}
}

// clearUsed undoes setUsed for all groups of a key.
func (x *index) clearUsed(key crypto.PublicKey) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if k := x.linksOf(key); k != nil {
		for i := range k.links {
			k.links[i].used = false
		}
	}
}
