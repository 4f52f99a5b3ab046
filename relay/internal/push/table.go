package push

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/statelock"
	"github.com/sotto-relay/sotto/relay/internal/mirror"
)

// Bucket has up to two items in JSON for each subscriber's key; see place.
const Bucket = "brep-push-v1"

const (
	lifetime  = 90 * 24 * time.Hour // after the last login
	renewStep = 24 * time.Hour      // a login that would gain less writes nothing
)

// A Table holds all subscriptions in memory, and writes them to a State. It is safe for concurrent use.
type Table struct {
	state inbox.State
	limit int64
	log   *slog.Logger
	locks statelock.Locks

	onChange func(Key) // called without mu, when subscriptions of a key have been replaced or removed

	mu            sync.RWMutex
	entries       map[place]*entry
	listed        map[uint64]int // how many entries list each log
	subscriptions int
	used          int64
	sources       map[Source]int64
}

// NewTable returns an empty table that may take limit bytes of memory.
func NewTable(state inbox.State, limit int64, log *slog.Logger) *Table {
	return &Table{
		state: state, limit: limit, log: log, onChange: func(Key) {},
		entries: make(map[place]*entry), listed: make(map[uint64]int), sources: make(map[Source]int64),
	}
}

// Load replaces the entries with those of the State. If that is shared, they then follow the changes of all nodes.
// The old entries stay until it has succeeded, since a waiting push is dropped if its key has none.
func (t *Table) Load(ctx context.Context, read mirror.Reader) error {
	t.mu.RLock()
	old := maps.Clone(t.entries)
	t.mu.RUnlock()
	if err := read(ctx, Bucket, t.apply); err != nil {
		return err
	}
	t.removeUnchanged(old)
	return nil
}

// removeUnchanged removes those of the old entries that have not been replaced.
func (t *Table) removeUnchanged(old map[place]*entry) {
	t.mu.Lock()
	maps.DeleteFunc(old, func(p place, e *entry) bool { return t.entries[p] != e })
	for p, e := range old {
		t.count(e, -1)
		delete(t.entries, p)
	}
	t.mu.Unlock()
	for p := range old {
		t.onChange(p.key)
	}
}

func (t *Table) apply(item inbox.Item, deleted bool) {
	p, ok := parsePlace(item.Key)
	if !ok {
		return
	}
	e, err := decodeEntry(p, item.Value)
	if err != nil && !deleted {
		t.log.Warn("cannot read a push subscription; it is kept, but gets no pushes", "key", fmt.Sprintf("%x", p.key), "err", err)
	}
	if deleted {
		e = nil
	}
	t.mu.Lock()
	old := t.entries[p]
	if old != nil {
		t.count(old, -1)
		delete(t.entries, p)
	}
	if e != nil {
		t.count(e, 1)
		t.entries[p] = e
	}
	t.mu.Unlock()
	if old != nil {
		t.onChange(p.key)
	}
}

func (t *Table) count(e *entry, sign int) {
	cost := int64(sign) * e.cost()
	t.subscriptions += sign * len(e.Records)
	t.used += cost
	t.sources[e.Source] += cost
	if t.sources[e.Source] == 0 {
		delete(t.sources, e.Source)
	}
	for _, log := range e.Logs.Listed {
		t.listed[log] += sign
		if t.listed[log] == 0 {
			delete(t.listed, log)
		}
	}
}

// Len returns the number of subscriptions.
func (t *Table) Len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.subscriptions
}

func (t *Table) get(p place) *entry {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.entries[p]
}

// record returns the subscription in a slot, or nil.
func (t *Table) record(to Target) *record { return t.get(to.place()).inSlot(to.Slot) }

// recipients returns the subscriptions in a place that get a push for m.
func (t *Table) recipients(p place, m *Message) (all []*record) {
	e := t.get(p)
	if !e.wants(p, m) {
		return nil
	}
	var unnamed *entry
	if p.named {
		unnamed = t.get(place{key: p.key})
	}
	for _, r := range e.Records {
		// A device that has since subscribed without its name must not get each push twice.
		isReplaced := unnamed.withEndpoint(r.Endpoint) != nil
		if !isReplaced && !r.isSilenced() && (m.Log == nil || r.getsEntries()) {
			all = append(all, r)
		}
	}
	return all
}

// Lists reports whether any subscriber wants the entries of a log.
func (t *Table) Lists(log [32]byte) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.listed[digest(log[:])] > 0
}

// A Put is a client's request for pushes.
type Put struct {
	Subscription
	Device      Device
	Logs, Muted [][32]byte
	Source      Source
	Admission   Admission

	// Resumes lets it replace a silenced subscription. It is false for the sessions that a locked phone's service worker
	// opens by itself.
	Resumes bool
}

// Put replaces the subscription of a device, and any other of the key with the same endpoint. Without a device, it replaces
// only the subscription that names none. It fails with ErrSilenced, ErrGone, ErrFull, ErrListsFull or an error of the State.
func (t *Table) Put(ctx context.Context, key Key, put *Put) error {
	r := &record{
		Subscription: put.Subscription, Device: put.Device, Logs: digests(put.Logs), Muted: digests(put.Muted),
		Source: put.Source, Renewed: time.Now().Unix(), Admission: new(put.Admission),
	}
	return t.change(ctx, key, func(s *stored) error {
		for _, e := range []*entry{s.unnamed, s.named} {
			same := e.withEndpoint(r.Endpoint)
			if !put.Resumes && (same.isSilenced() || e.ofDevice(r.Device).isSilenced()) {
				return ErrSilenced
			}
			if same != nil && same.State == gone {
				return ErrGone
			}
		}
		if r.Device == (Device{}) {
			return t.putUnnamed(s, r)
		}
		return t.putNamed(s, r)
	})
}

func (t *Table) putUnnamed(s *stored, r *record) error {
	r.Version = 1
	if old := s.unnamed.inSlot(0); old != nil && old.age() < renewStep {
		r.Renewed = old.Renewed
	}
	next := unnamedEntry(r)
	if next.cost() <= s.unnamed.cost() {
		r.Source = s.unnamed.Source
	} else if !t.hasRoom(next, s.unnamed) {
		return ErrFull
	}
	s.unnamed = next
	return nil
}

func (t *Table) putNamed(s *stored, r *record) error {
	if s.unreadable {
		return errUnreadable
	}
	source, old := r.Source, s.named.ofDevice(r.Device)
	if old != nil && old.age() < renewStep {
		r.Renewed = old.Renewed
	}
	if old != nil && old.Endpoint == r.Endpoint {
		r.Source = old.Source // so that a login from another network writes nothing
	}
	next, err := s.named.withDevice(r)
	if err != nil {
		return err
	}
	var upgraded *entry
	if s.unnamed.withEndpoint(r.Endpoint) != nil {
		upgraded, s.unnamed = s.unnamed, nil
	}
	next.Source = source
	if next.cost() <= s.named.cost() {
		next.Source = s.named.Source
	} else if !t.hasRoom(next, s.named, upgraded) {
		return ErrFull
	}
	s.named = next
	return nil
}

// A ListChange adds logs and muted keys to the lists that a key's devices share, or removes them.
type ListChange struct {
	Logs, Muted [][32]byte
	Remove      bool
	Source      Source
}

// ChangeLists applies the choice of a device that has no subscription itself. It does nothing unless another device has one.
// It fails with ErrFull, ErrListsFull or an error of the State.
func (t *Table) ChangeLists(ctx context.Context, key Key, c *ListChange) error {
	return t.change(ctx, key, func(s *stored) error {
		if s.named == nil {
			return nil
		}
		next, err := s.named.withListChange(c)
		if err != nil {
			return err
		}
		if next.cost() > s.named.cost() {
			next.Source = c.Source
			if !t.hasRoom(next, s.named) {
				return ErrFull
			}
		}
		s.named = next
		return nil
	})
}

// hasRoom gives each source a third of what the others have left, or one subscription. Replaced entries may be nil.
func (t *Table) hasRoom(e *entry, replaced ...*entry) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	used, own := t.used, t.sources[e.Source]
	for _, old := range replaced {
		used -= old.cost()
		if old != nil && old.Source == e.Source {
			own -= old.cost()
		}
	}
	left := t.limit - (used - own)
	if (own > 0 || len(e.Records) > 1) && e.Source != (Source{}) {
		left /= 3
	}
	return own+e.cost() <= left
}

// Delete removes the subscription of a device, or the one that names none. The latter is also removed if it has the
// device's endpoint, or one for which isOwn returns true.
func (t *Table) Delete(ctx context.Context, key Key, device Device, isOwn func(endpoint string) bool) error {
	return t.change(ctx, key, func(s *stored) error {
		own := s.named.ofDevice(device)
		s.named = s.named.without(func(r *record) bool { return r == own })
		s.unnamed = s.unnamed.without(func(r *record) bool {
			return device == Device{} || own != nil && own.Endpoint == r.Endpoint || isOwn(r.Endpoint)
		})
		return nil
	})
}

// SilenceOthers ends the pushes of a key's subscriptions, except those of a device and those for whose endpoint isOwn
// returns true. It returns their number, including any that were silenced before.
func (t *Table) SilenceOthers(ctx context.Context, key Key, device Device, isOwn func(endpoint string) bool) (n int, err error) {
	err = t.change(ctx, key, func(s *stored) error {
		own := s.named.ofDevice(device)
		others := slices.DeleteFunc(slices.Concat(s.named.records(), s.unnamed.records()), func(r *record) bool {
			return own != nil && own.Endpoint == r.Endpoint || isOwn(r.Endpoint)
		})
		for _, r := range others {
			r.State = silenced
		}
		n = len(others)
		return nil
	})
	return n, err
}

// Resume ends the silence of a device. That of the subscription which names none ends only with Put.
func (t *Table) Resume(ctx context.Context, key Key, device Device) error {
	if !t.get(place{key, true}).ofDevice(device).isSilenced() {
		return nil
	}
	return t.change(ctx, key, func(s *stored) error {
		if r := s.named.ofDevice(device); r.isSilenced() {
			r.State = ""
		}
		return nil
	})
}

// Erase removes all subscriptions of a key, including unreadable ones.
func (t *Table) Erase(ctx context.Context, key Key) error {
	return t.locks.Do(ctx, t.state, Bucket, string(key[:]), func(ctx context.Context) error {
		return errors.Join(t.write(ctx, place{key, false}, nil), t.write(ctx, place{key, true}, nil))
	})
}

// Renew extends the subscription of a device, or the one that names none. It is called at each login, and when a token has
// been renewed. Without an Admission, the subscription keeps its own.
func (t *Table) Renew(ctx context.Context, key Key, device Device, a *Admission) error {
	p := place{key, device != Device{}}
	r := t.get(p).ofDevice(device)
	if r == nil {
		return nil
	}
	isSameAdmission := a == nil || r.Admission != nil && *r.Admission == *a
	if isSameAdmission && r.age() < renewStep {
		return nil
	}
	return t.change(ctx, key, func(s *stored) error {
		e := s.at(p)
		old := (*e).ofDevice(device)
		if old == nil {
			return nil
		}
		renewed := *old
		renewed.Renewed = time.Now().Unix()
		renewed.Admission = cmp.Or(a, old.Admission)
		*e = (*e).without(func(r *record) bool { return r == old })
		(*e).Records = append((*e).Records, &renewed)
		return nil
	})
}

// setGone ends the pushes of a subscription, if that still has the endpoint.
func (t *Table) setGone(ctx context.Context, to Target, endpoint string) error {
	return t.change(ctx, to.Key, func(s *stored) error {
		if r := (*s.at(to.place())).withEndpoint(endpoint); r != nil && !r.isSilenced() {
			r.State = gone
		}
		return nil
	})
}

// deleteExpired removes the subscriptions that have not been renewed for too long.
func (t *Table) deleteExpired(ctx context.Context) error {
	var expired []Key
	t.mu.RLock()
	for p, e := range t.entries {
		if slices.ContainsFunc(e.Records, (*record).isExpired) {
			expired = append(expired, p.key)
		}
	}
	t.mu.RUnlock()
	for _, key := range expired {
		err := t.change(ctx, key, func(s *stored) error {
			s.unnamed, s.named = s.unnamed.without((*record).isExpired), s.named.without((*record).isExpired)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// stored holds a key's entries as they were just read from the State, so they may be modified. Nil stands for none.
type stored struct {
	unnamed, named *entry
	unreadable     bool // the named entry exists, and must be kept
}

func (s *stored) at(p place) **entry {
	if p.named {
		return &s.named
	}
	return &s.unnamed
}

// change lets f edit a key's entries, and writes those that differ afterwards.
func (t *Table) change(ctx context.Context, key Key, f func(*stored) error) error {
	return t.locks.Do(ctx, t.state, Bucket, string(key[:]), func(ctx context.Context) error {
		var s stored
		before := make(map[place][]byte)
		for _, p := range placesOf(key) {
			value, found, err := t.state.Get(ctx, Bucket, p.stateKey()) // another node's change may not have arrived yet
			if err != nil {
				return err
			}
			e, err := decodeEntry(p, value)
			s.unreadable = p.named && found && err != nil
			*s.at(p), before[p] = e, e.encode(p)
		}
		if err := f(&s); err != nil {
			return err
		}
		// The named entry comes first, so that a failure leaves a device that is being upgraded with a subscription.
		for _, p := range []place{{key, true}, {key, false}} {
			after := (*s.at(p)).encode(p)
			if bytes.Equal(before[p], after) && bytes.Equal(t.get(p).encode(p), after) { // they can differ after a failed write
				continue
			}
			if err := t.write(ctx, p, after); err != nil {
				return err
			}
		}
		return nil
	})
}

func (t *Table) write(ctx context.Context, p place, value []byte) error {
	return mirror.Write(ctx, t.state, Bucket, inbox.Item{Key: p.stateKey(), Value: value}, t.apply)
}
