// Package logspace keeps the logs of groups within half of a relay's store, and each source within its share
// of that (spec logs.md, "Room").
//
// Each log has a room, which it may fill whoever writes to it. A write that does not fit enlarges the room,
// and its source is charged with that. The charges of a log are stored as a [Record] before the room is used,
// so no crash loses them. A log gets a step of room in advance, which the relay hands out as credit: most appends
// therefore need neither a lock nor the store.
package logspace

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/memlimit"
	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/internal/mirror"
)

const (
	creditCost = 256 // the memory of a credit, in bytes
	creditTime = time.Hour
	sweepSize  = 1000 // logs that one Sweep counts
)

// Config holds what a Space works on.
type Config struct {
	Context context.Context // for calls of the stores, whose effects must not outlast a lock
	Inbox   inbox.Store
	Realm   inbox.Realm
	State   inbox.State // nil keeps the records only in memory
	Log     *slog.Logger

	// The limits of one log, which the store enforces.
	LogEntries int
	LogBytes   int64
}

// A Space shares out the room for logs. If the store is no [inbox.Meter], it limits nothing. It is safe for
// concurrent use.
type Space struct {
	config  Config
	gauge   gauge
	ledger  ledger
	locks   locks
	guard   fairshare.Guard // of the whole store's last eighth
	fullest fullest

	mu      sync.Mutex
	credits *ttlcache.Cache[logs.ID, *credit]
}

// A credit is what may be appended to a log through this node, as long as the log's record has that much room.
type credit struct {
	left, overhead, recorded int64
	entries                  int // how many entries are left
}

// New returns a Space, which reads its records when they are first needed.
func New(c Config) *Space {
	meter, _ := inbox.As[inbox.Meter](c.Inbox)
	logMeter, _ := inbox.As[logMeter](c.Inbox)
	maxCredits := int(memlimit.Share(128*creditCost, 1<<20)) // the appends to further logs need Admit
	s := &Space{
		config: c, gauge: gauge{meter: meter, logs: logMeter, realm: c.Realm}, credits: ttlcache.New[logs.ID, *credit](maxCredits),
		ledger: ledger{state: c.State, log: c.Log, records: make(map[logs.ID]Record), sources: make(map[Source]holding)},
	}
	s.ledger.loader = mirror.NewLoader("the sizes of the logs", c.Log, s.ledger.read)
	return s
}

// Take reports whether an entry of a size may be appended to a log at once. If not, the caller must use Admit.
func (s *Space) Take(id logs.ID, size int) bool {
	if s.gauge.meter == nil {
		return true
	}
	recorded := s.ledger.get(id).Room()
	s.mu.Lock()
	defer s.mu.Unlock()
	c, ok := s.credits.Use(id, time.Now())
	if !ok || recorded < c.recorded || c.left < int64(size)+c.overhead || c.entries == 0 {
		return false
	}
	c.left -= int64(size) + c.overhead
	c.entries--
	if recorded == 0 {
		s.gauge.add(int64(size) + c.overhead)
	}
	return true
}

// A Write is an entry, or what a roster or snapshot adds to the one that it replaces.
type Write struct {
	Log      logs.ID
	Entries  int
	Bytes    int64
	Priority Priority

	Source  Source       // zero if the writer has no share
	Address netip.Prefix // what Source stands for
}

// Cost returns the room that a write takes, including the store's overhead. It is for the callback of Admit.
func (s *Space) Cost(w Write) int64 {
	r, _ := s.gauge.cached()
	return r.cost(w.Entries, w.Bytes)
}

// Admit finds room for a write, and calls store, which must wait for the write's commit. Until store returns, no node
// gives the log any other room. ctx cancels only the waits before store is called. short is nil if the write fits,
// and otherwise ErrFull or ErrSourceFull.
func (s *Space) Admit(ctx context.Context, w Write, store func(short error) error) error {
	if s.gauge.meter == nil {
		return store(nil)
	}
	unlock, err := s.locks.lock(ctx, w.Log)
	if err != nil {
		return err
	}
	if w.Log.IsLog() && s.Take(w.Log, int(w.Bytes)) { // the last holder has got new credit
		unlock()
		return store(nil)
	}
	defer unlock()
	return s.measure(ctx, w.Log, func(r reading, entries int, size int64) error {
		g, err := s.enlarge(w, r, size)
		if err != nil {
			return err
		}
		if w.Log.Kind() == logs.KindFeed {
			s.fullest.note(w.Log, s.fillOf(entries, size-r.cost(entries, 0)))
		}
		if err = store(g.short); err == nil && g.credit > 0 {
			c := &credit{
				left: min(g.credit, s.config.LogBytes/measuresPerLog), entries: s.config.LogEntries / measuresPerLog,
				overhead: r.overhead, recorded: s.ledger.get(w.Log).Room(),
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			s.credits.Put(w.Log, c, time.Now().Add(creditTime))
		}
		return err
	})
}

// enlarge returns the grant for a write to a log of a size, after it has been recorded.
func (s *Space) enlarge(w Write, r reading, size int64) (g grant, err error) {
	d := demand{kind: w.Log.Kind(), priority: w.Priority, source: w.Source, cost: r.cost(w.Entries, w.Bytes), size: size}
	if growth := size + d.cost + r.step(size) - s.ledger.get(w.Log).Room(); d.limited() && growth > 0 {
		d.frozen = !s.guard.AllowIn(s.config.Inbox, w.Address, int(min(growth, d.cost+r.step(size))), time.Hour)
	}
	err = s.ledger.update(s.config.Context, w.Log, w.Source, func(old Record, all, own holding) Record {
		latest, _ := s.gauge.cached()
		d.record, d.all, d.own = old, all, own
		d.all.bytes = max(all.bytes, latest.used)
		g = r.decide(d)
		if len(g.record) > 0 {
			s.gauge.add(g.growth)
		} else { // a log without a record keeps no room that it has not filled
			s.gauge.add(g.growth - g.credit)
		}
		return g.record
	})
	if errors.Is(err, inbox.ErrStorageFull) { // of the State
		d.frozen = true
		return r.decide(d), nil
	}
	return g, err
}

// measure ends a log's credit, and calls f with the number and the cost of its entries. The caller holds the
// log's local lock, to which measure adds that of the cluster.
func (s *Space) measure(ctx context.Context, id logs.ID, f func(r reading, entries int, size int64) error) error {
	r, err := s.read(ctx)
	if err != nil {
		return err
	}
	if shared, ok := s.config.State.(inbox.SharedState); ok {
		unlock, err := shared.Lock(ctx, "log-room/"+string(id[:]))
		if err != nil {
			return err
		}
		defer unlock()
	}
	s.mu.Lock()
	s.credits.Remove(id)
	s.mu.Unlock()
	entries, bytes, err := s.config.Inbox.Count(ctx, s.address(id))
	if err != nil {
		return err
	}
	return f(r, entries, r.cost(entries, bytes))
}

func (s *Space) read(ctx context.Context) (reading, error) {
	if err := s.ledger.loader.Load(ctx); err != nil {
		return reading{}, err
	}
	return s.gauge.read(ctx)
}

func (s *Space) address(id logs.ID) inbox.Address {
	return inbox.Address{Realm: s.config.Realm, Name: string(id[:])}
}

// Release returns the room that a log no longer needs to its sources. It is called after entries have been
// deleted. After an error, a later Sweep does it.
func (s *Space) Release(ctx context.Context, id logs.ID) error {
	if s.gauge.meter == nil {
		return nil
	}
	s.gauge.freed()
	if err := s.ledger.loader.Load(ctx); err != nil || len(s.ledger.get(id)) == 0 {
		return err
	}
	return s.shrink(ctx, id, false)
}

// shrink reduces a log's room. Only with dropEmpty does it delete the record of an empty log. Right after a
// deletion, appends on credit may still be on their way, and would then be charged to nobody.
func (s *Space) shrink(ctx context.Context, id logs.ID, dropEmpty bool) error {
	unlock, err := s.locks.lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	return s.measure(ctx, id, func(r reading, _ int, size int64) error {
		return s.ledger.update(s.config.Context, id, Source{}, func(old Record, _, _ holding) Record {
			if size == 0 && dropEmpty {
				return nil
			}
			return old.scaled(r.retained(old.Room(), size))
		})
	})
}

// Sweep returns the room of expired entries to their sources, for up to sweepSize logs.
func (s *Space) Sweep(ctx context.Context) error {
	if s.gauge.meter == nil {
		return nil
	}
	if err := s.ledger.loader.Load(ctx); err != nil {
		return err
	}
	for _, id := range s.ledger.sample(sweepSize) {
		r, err := s.gauge.read(ctx)
		if err != nil {
			return err
		}
		entries, bytes, err := s.config.Inbox.Count(ctx, s.address(id))
		room := s.ledger.get(id).Room()
		if err == nil && (entries == 0 || r.retained(room, r.cost(entries, bytes)) < room) {
			err = s.shrink(ctx, id, true)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Records returns the records of all logs that have one.
func (s *Space) Records(ctx context.Context) (map[logs.ID]Record, error) {
	if err := s.ledger.loader.Load(ctx); err != nil {
		return nil, err
	}
	return s.ledger.snapshot(), nil
}

// A Usage says how full the room for logs is, and the share of one source. It is zero if nothing is limited.
type Usage struct {
	Used, Capacity int64
	All, Own       logs.Fill
}

// Usage returns the usage as a source sees it, which may be zero.
func (s *Space) Usage(ctx context.Context, source Source) (Usage, error) {
	if s.gauge.meter == nil {
		return Usage{}, nil
	}
	r, err := s.read(ctx)
	if err != nil {
		return Usage{}, err
	}
	all, own := s.ledger.sums(source)
	fill := func(used, ordinary, total int64, noParts bool) logs.Fill {
		switch least := r.cost(1, 1<<10); {
		case used+least > total || noParts:
			return logs.Full
		case used+least > ordinary:
			return logs.OnReserve
		}
		return logs.HasRoom
	}
	u := Usage{Used: max(r.used, all.bytes), Capacity: r.total}
	u.All = fill(u.Used, r.ordinary(), r.total, all.parts >= r.parts || s.gauge.atLogLimit())
	if store, ok := inbox.As[inbox.Gauge](s.config.Inbox); ok {
		if used, added := store.Fill(1 << 10); used+added > 1 { // of letters, or its disk of other files
			u.All = logs.Full
		}
	}
	if source != (Source{}) {
		u.Own = fill(own.bytes, r.share(), r.share()+r.reserve(), own.parts >= r.sourceParts())
	}
	return u, nil
}
