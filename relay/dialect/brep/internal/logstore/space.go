package logstore

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/loghost"
)

const (
	sourceShares = 16

	maxSources         = 1 << 14 // that are remembered
	maxSourceAddresses = 1 << 14 // logs, snapshots and rosters to which one source has added

	// How old a count may be. The second applies before a refusal.
	countInterval       = time.Minute
	urgentCountInterval = time.Second

	nameBytes = 2 * 32 // what a store counts for an entry's addresses
)

// An amount is a number of entries, and the size of their data.
type amount struct{ entries, bytes int64 }

func (a amount) plus(b amount) amount  { return amount{a.entries + b.entries, a.bytes + b.bytes} }
func (a amount) minus(b amount) amount { return amount{a.entries - b.entries, a.bytes - b.bytes} }

// A space keeps logs within half of the store, and each source within its share of that. It is safe for
// concurrent use.
//
// Both are estimates that only grow, and are corrected from the store before anything is refused. The store
// does not record sources, so a source is charged with what it has added to each address through this
// server, up to what that address still holds.
type space struct {
	*loghost.Server
	meter    loghost.Meter // nil if the store cannot be shared out
	counting lock

	mu       sync.Mutex
	half     amount // of the store's capacity; its bytes include the overhead
	overhead int64  // for each entry
	all      account
	sources  *ttlcache.Cache[netip.Prefix, *account]
}

type account struct {
	stored, pending amount
	counted         time.Time
	parts           map[inbox.Address]amount // of stored; only for a source
}

// A reservation is room for something that is being stored.
type reservation struct {
	address inbox.Address
	amount  amount
	source  *account // nil if the source is not limited
}

func newSpace(server *loghost.Server) *space {
	meter, _ := server.Inbox.(loghost.Meter)
	return &space{Server: server, meter: meter, counting: newLock(), sources: ttlcache.New[netip.Prefix, *account](maxSources)}
}

// reserve returns a reservation, which the caller must settle. With exempt, no limit refuses it.
func (s *space) reserve(conn loghost.Conn, address inbox.Address, a amount, exempt bool) (reservation, error) {
	r := reservation{address: address, amount: a}
	if s.meter == nil {
		return r, nil
	}
	if err := s.countAll(conn, countInterval); err != nil {
		return r, err
	}
	r.source = s.accountOf(conn.Source())
	err := s.take(&r, exempt)
	if err == errLogSpace {
		if err = s.countAll(conn, urgentCountInterval); err == nil {
			err = s.take(&r, exempt)
		}
	}
	if err == errSourceSpace {
		if err = s.countSource(conn, r.source, address); err == nil {
			err = s.take(&r, exempt)
		}
	}
	switch err {
	case errLogSpace:
		conn.Limited("LogSpace")
	case errSourceSpace:
		conn.Limited("LogSourceSpace")
	}
	return r, err
}

func (s *space) accountOf(source netip.Prefix) *account {
	if !s.LimitSources || !source.IsValid() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	a, ok := s.sources.Get(source, now)
	if !ok {
		a = &account{parts: make(map[inbox.Address]amount)}
	}
	s.sources.Put(source, a, now.Add(s.TTL))
	return a
}

func (s *space) take(r *reservation, exempt bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	exceeds := func(a *account, shares int64) bool {
		sum := a.stored.plus(a.pending).plus(r.amount)
		return sum.entries > s.half.entries/shares || sum.bytes+sum.entries*s.overhead > s.half.bytes/shares
	}
	switch {
	case exempt:
	case exceeds(&s.all, 1):
		return errLogSpace
	case r.source != nil && (exceeds(r.source, sourceShares) || len(r.source.parts) > maxSourceAddresses):
		return errSourceSpace
	}
	s.all.pending = s.all.pending.plus(r.amount)
	if r.source != nil {
		r.source.pending = r.source.pending.plus(r.amount)
	}
	return nil
}

// settle ends a reservation.
func (s *space) settle(r reservation, stored bool) {
	if s.meter == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range [...]*account{&s.all, r.source} {
		if a == nil {
			continue
		}
		if a.pending = a.pending.minus(r.amount); stored {
			a.stored = a.stored.plus(r.amount)
		}
	}
	if stored && r.source != nil {
		r.source.parts[r.address] = r.source.parts[r.address].plus(r.amount)
	}
}

// freed reports that conn has deleted entries of an address, so that it can use their room at once.
func (s *space) freed(conn loghost.Conn, address inbox.Address) {
	if a := s.accountOf(conn.Source()); a != nil {
		_ = s.countPart(a, address) // otherwise the next refusal does it
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if urgent := time.Now().Add(-urgentCountInterval); s.all.counted.After(urgent) {
		s.all.counted = urgent
	}
}

// countAll asks the store how much room logs have and take, unless it has within maxAge.
func (s *space) countAll(conn loghost.Conn, maxAge time.Duration) error {
	due := func() (before amount, due bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.all.stored, time.Since(s.all.counted) >= maxAge
	}
	if _, due := due(); !due {
		return nil
	}
	if err := s.counting.acquire(conn.Context()); err != nil {
		return err
	}
	defer s.counting.release()
	before, stillDue := due()
	if !stillDue {
		return nil
	}
	entries, bytes, err := s.meter.RealmTotals(s.Context, relay.RealmLog)
	if err != nil {
		return err
	}
	maxEntries, maxBytes, overhead := s.meter.Capacity()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.half, s.overhead = amount{int64(maxEntries / 2), maxBytes / 2}, int64(overhead+nameBytes)
	s.all.stored, s.all.counted = s.all.stored.minus(before).plus(amount{int64(entries), bytes}), time.Now()
	return nil
}

// countSource corrects a source's charge for one address, and once in a while for all.
func (s *space) countSource(conn loghost.Conn, a *account, address inbox.Address) error {
	addresses := []inbox.Address{address}
	s.mu.Lock()
	if time.Since(a.counted) >= countInterval {
		a.counted, addresses = time.Now(), slices.Collect(maps.Keys(a.parts))
	}
	s.mu.Unlock()
	for _, address := range addresses {
		if err := cmp.Or(conn.Context().Err(), s.countPart(a, address)); err != nil {
			return err
		}
	}
	return nil
}

func (s *space) countPart(a *account, address inbox.Address) error {
	s.mu.Lock()
	before := a.parts[address]
	s.mu.Unlock()
	entries, bytes, err := s.Inbox.Count(s.Context, address)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old := a.parts[address]
	added := old.minus(before) // during the count
	part := amount{min(old.entries, int64(entries)+max(0, added.entries)), min(old.bytes, bytes+max(0, added.bytes))}
	if a.parts[address], a.stored = part, a.stored.minus(old).plus(part); part == (amount{}) {
		delete(a.parts, address)
	}
	return nil
}
