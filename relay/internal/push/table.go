package push

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/statelock"
)

// Bucket has a record in JSON for each subscriber's key.
const Bucket = "brep-push-v1"

const (
	lifetime  = 90 * 24 * time.Hour // after the last login
	renewStep = 24 * time.Hour      // a login that would gain less writes nothing
)

// The states of a record that gets no pushes.
const (
	suspended = "suspended" // until the next login
	gone      = "gone"      // until it has another endpoint
)

// A Source is the pseudonym of a network address. Zero has no limit of its own.
type Source = [8]byte

// A record is not modified once it is in a Table.
type record struct {
	Version int `json:"v"`
	Subscription
	Logs    []uint64 `json:"logs,omitempty"`  // sorted digests
	Muted   []uint64 `json:"muted,omitempty"` // likewise
	Source  Source   `json:"source"`
	Renewed int64    `json:"renewed"` // Unix time
	State   string   `json:"state,omitempty"`

	host string
}

func decodeRecord(value []byte) (*record, error) {
	r := new(record)
	if err := json.Unmarshal(value, r); err != nil || r.Version != 1 {
		return nil, errors.New("it is damaged, or was written by a later release")
	}
	if u, err := url.Parse(r.Endpoint); err == nil {
		r.host = strings.TrimSuffix(strings.ToLower(u.Hostname()), ".") // one gate for all spellings
	}
	return r, nil
}

// cost estimates the memory for a record, which may be nil, and for a message that waits for it.
func (r *record) cost() int64 {
	if r == nil {
		return 0
	}
	return int64(MaxFrame + 800 + len(r.Endpoint) + len(r.Title) + len(r.URL) + 32*len(r.Logs) + 8*len(r.Muted))
}

func (r *record) age() time.Duration { return time.Since(time.Unix(r.Renewed, 0)) }

// digest shortens a log's id or a key. Both ends of those are hashes or random.
func digest(id []byte) uint64 { return binary.BigEndian.Uint64(id) ^ binary.BigEndian.Uint64(id[24:]) }

func digests(ids [][32]byte) (sorted []uint64) {
	for _, id := range ids {
		sorted = append(sorted, digest(id[:]))
	}
	slices.Sort(sorted)
	return slices.Compact(sorted)
}

func contains(sorted []uint64, id []byte) bool {
	_, ok := slices.BinarySearch(sorted, digest(id))
	return ok
}

// A Table holds all subscriptions in memory, and writes them to a State. It is safe for concurrent use.
type Table struct {
	state inbox.State
	limit int64
	log   *slog.Logger
	locks statelock.Locks

	mu      sync.RWMutex
	records map[Key]*record
	listed  map[uint64]int // how many records list each log
	used    int64
	sources map[Source]int64
}

// NewTable returns an empty table that may take limit bytes of memory.
func NewTable(state inbox.State, limit int64, log *slog.Logger) *Table {
	return &Table{state: state, limit: limit, log: log, records: make(map[Key]*record), listed: make(map[uint64]int), sources: make(map[Source]int64)}
}

// Load replaces the records with those of the State. If that is shared, they then follow the changes of all nodes.
// The old records stay until it has succeeded, since a waiting push is dropped if its key has none.
func (t *Table) Load(ctx context.Context, watch func(context.Context, string, func(inbox.Item, bool)) error) (err error) {
	t.mu.RLock()
	old := maps.Clone(t.records)
	t.mu.RUnlock()
	defer func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		for key, r := range old {
			if err == nil && t.records[key] == r {
				t.count(r, -1)
				delete(t.records, key)
			}
		}
	}()
	if watch != nil {
		return watch(ctx, Bucket, t.apply)
	}
	for item, err := range t.state.Range(ctx, Bucket, "") {
		if err != nil {
			return err
		}
		t.apply(item, false)
	}
	return nil
}

func (t *Table) apply(item inbox.Item, deleted bool) {
	if len(item.Key) != len(Key{}) {
		return
	}
	key := Key([]byte(item.Key))
	r, err := decodeRecord(item.Value)
	if err != nil && !deleted {
		t.log.Warn("cannot read a push subscription; it is kept, but gets no pushes", "key", fmt.Sprintf("%x", key), "err", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if old := t.records[key]; old != nil {
		t.count(old, -1)
		delete(t.records, key)
	}
	if r != nil && !deleted {
		t.count(r, 1)
		t.records[key] = r
	}
}

func (t *Table) count(r *record, sign int) {
	t.used += int64(sign) * r.cost()
	if t.sources[r.Source] += int64(sign) * r.cost(); t.sources[r.Source] == 0 {
		delete(t.sources, r.Source)
	}
	for _, log := range r.Logs {
		if t.listed[log] += sign; t.listed[log] == 0 {
			delete(t.listed, log)
		}
	}
}

// Len returns the number of subscriptions.
func (t *Table) Len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.records)
}

func (t *Table) get(key Key) *record {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.records[key]
}

// Lists reports whether any subscriber wants the entries of a log.
func (t *Table) Lists(log [32]byte) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.listed[digest(log[:])] > 0
}

// Put replaces a key's subscription. It fails with ErrGone, ErrFull or an error of the State.
func (t *Table) Put(ctx context.Context, key Key, s Subscription, logs, muted [][32]byte, source Source) error {
	return t.change(ctx, key, func(old *record) (*record, error) {
		r := &record{Version: 1, Subscription: s, Logs: digests(logs), Muted: digests(muted), Source: source, Renewed: time.Now().Unix()}
		if old != nil && old.State == gone && old.Endpoint == s.Endpoint {
			return nil, ErrGone
		}
		if old != nil && old.age() < renewStep {
			r.Renewed = old.Renewed
		}
		if r.cost() <= old.cost() {
			r.Source = old.Source
		} else if !t.hasRoom(r, old) {
			return nil, ErrFull
		}
		return r, nil
	})
}

// hasRoom gives each source a third of what the others have left, or one subscription.
func (t *Table) hasRoom(r, old *record) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	own := t.sources[r.Source]
	if old != nil && old.Source == r.Source {
		own -= old.cost()
	}
	left := t.limit - (t.used - old.cost() - own)
	if own > 0 && r.Source != (Source{}) {
		left /= 3
	}
	return own+r.cost() <= left
}

// Delete removes a key's subscription, if it has one.
func (t *Table) Delete(ctx context.Context, key Key) error {
	return t.locks.Do(ctx, t.state, Bucket, string(key[:]), func(ctx context.Context) error { return t.write(ctx, key, nil) })
}

// Renew is called at each login. It extends the key's subscription, and ends a suspension.
func (t *Table) Renew(ctx context.Context, key Key) error {
	if r := t.get(key); r == nil || r.State != suspended && r.age() < renewStep {
		return nil
	}
	return t.edit(ctx, key, func(r *record) {
		if r.Renewed = time.Now().Unix(); r.State == suspended {
			r.State = ""
		}
	})
}

// deleteExpired removes the subscriptions of keys that have not logged in for too long.
func (t *Table) deleteExpired(ctx context.Context) error {
	var expired []Key
	t.mu.RLock()
	for key, r := range t.records {
		if r.age() > lifetime {
			expired = append(expired, key)
		}
	}
	t.mu.RUnlock()
	for _, key := range expired {
		err := t.change(ctx, key, func(r *record) (*record, error) {
			if r != nil && r.age() > lifetime {
				return nil, nil
			}
			return r, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// edit stores a changed copy of a key's record, if it has one.
func (t *Table) edit(ctx context.Context, key Key, f func(*record)) error {
	return t.change(ctx, key, func(r *record) (*record, error) {
		if r != nil {
			r = new(*r)
			f(r)
		}
		return r, nil
	})
}

// change replaces a key's record with the result of f, and writes nothing if that is the same. Nil stands for none.
func (t *Table) change(ctx context.Context, key Key, f func(*record) (*record, error)) error {
	return t.locks.Do(ctx, t.state, Bucket, string(key[:]), func(ctx context.Context) error {
		before, _, err := t.state.Get(ctx, Bucket, string(key[:])) // another node's change may not have arrived yet
		if err != nil {
			return err
		}
		old, _ := decodeRecord(before)
		r, err := f(old)
		if err != nil || r == old {
			return err
		}
		var after []byte
		if r != nil {
			after, _ = json.Marshal(r) // all its fields can be encoded
		}
		if bytes.Equal(before, after) && t.get(key) != nil {
			return nil
		}
		return t.write(ctx, key, after)
	})
}

func (t *Table) write(ctx context.Context, key Key, value []byte) (err error) {
	item := inbox.Item{Key: string(key[:]), Value: value}
	if value == nil {
		err = t.state.Delete(ctx, Bucket, item.Key)
	} else {
		err = t.state.Put(ctx, Bucket, item.Key, value)
	}
	if _, watched := t.state.(inbox.SharedState); err == nil && !watched {
		t.apply(item, value == nil)
	}
	return err
}
