package clustered

import (
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/relay/msg"
)

const (
	maxLocations = 100_000
	locationTTL  = 10 * time.Minute // only frees memory; events keep the entries current
)

// Locations caches the logins of the addresses that live traffic is sent to. A cached list is trusted
// only if it has the session that is wanted, so a session can be reached as soon as it has been
// confirmed, even before the event of its login has arrived here.
type Locations struct {
	*env

	mu    sync.Mutex
	cache *ttlcache.Cache[msg.Address, *location]
}

// A location is in the cache while it is being read, so that an event can take it out.
type location struct {
	known  bool // guarded by Locations.mu, like logins
	logins logins
}

func newLocations(e *env) *Locations {
	ls := &Locations{env: e}
	ls.clear()
	e.bus.OnGone(ls.clear)
	return ls
}

// Online reports whether a session on any node consumes the messages for a.
func (ls *Locations) Online(a msg.Address) bool {
	rows, _ := ls.sets.Rows(sessionsOf(owned(a)))
	return decodeLogins(rows).consumer() != nil
}

// find returns the logins of an address, which must not be modified. It reads them from the database
// unless the cached ones are sufficient.
func (ls *Locations) find(a msg.Address, sufficient func(logins) bool) (logins, error) {
	now := time.Now()
	ls.mu.Lock()
	if l, ok := ls.cache.Use(a, now); ok && l.known && sufficient(l.logins) {
		ls.mu.Unlock()
		return l.logins, nil
	}
	a, l := owned(a), new(location)
	ls.cache.Put(a, l, now.Add(locationTTL))
	ls.mu.Unlock()

	rows, err := ls.sets.Rows(sessionsOf(a))
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l.known, l.logins = true, decodeLogins(rows); len(rows) == 0 {
		ls.cache.Remove(a)
	}
	return l.logins, err
}

func (ls *Locations) forget(a msg.Address) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.cache.Remove(a)
}

func (ls *Locations) clear() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.cache = ttlcache.New[msg.Address, *location](maxLocations)
}
