// Package guests keeps the passes and the guests of a private relay in its State (docs/spec/guests.md). Every node has a copy
// in memory, so that a guest's login reads nothing more than a token's.
//
// The type list holds that copy, and decides without I/O.
package guests

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"log/slog"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/statelock"
	"github.com/sotto-relay/sotto/relay/internal/mirror"
)

// A Config has what a Table needs of its server.
type Config struct {
	State inbox.State
	Limit int // Limit is the most guests that one sponsor may have.
	Log   *slog.Logger

	// Sync returns when this node has applied the changes that others have completed.
	Sync func() error

	// These report the changes of all nodes that can affect a session. They must not block, or use the Table.
	KeyChanged  func(key Key, was Stage)
	PassChanged func()
}

// A Table is safe for concurrent use.
type Table struct {
	cfg      Config
	changing statelock.Locks

	mu       sync.Mutex
	list     *list
	isLoaded bool
}

// NewTable returns a table that admits nobody until Load has succeeded.
func NewTable(cfg Config) *Table { return &Table{cfg: cfg, list: newList(cfg.Limit)} }

// Load reads the State.
func (t *Table) Load(ctx context.Context, read mirror.Reader) error {
	t.mu.Lock()
	t.list = newList(t.cfg.Limit)
	t.isLoaded = false
	t.mu.Unlock()
	for _, bucket := range []string{PassBucket, KeyBucket, DeviceBucket} {
		err := read(ctx, bucket, t.applyTo(bucket))
		if err != nil {
			return err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isLoaded = true
	return nil
}

func (t *Table) applyTo(bucket string) mirror.Apply {
	return func(item inbox.Item, deleted bool) { t.apply(bucket, item, deleted) }
}

// apply changes the copy in memory. A record that cannot be read admits nobody.
func (t *Table) apply(bucket string, item inbox.Item, deleted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var err error
	switch {
	case bucket == PassBucket:
		var p Pass
		if !deleted {
			p, err = decodePass(item.Value)
		}
		_, wasKnown := t.list.passes[item.Key]
		t.list.setPass(item.Key, p)
		if t.isLoaded && wasKnown {
			t.cfg.PassChanged()
		}
	case bucket == DeviceBucket:
		var p DevicePass
		if !deleted {
			p, err = decodeDevicePass(item.Value)
		}
		t.list.setDevicePass(item.Key, p)
		if t.isLoaded && deleted {
			t.cfg.PassChanged()
		}
	case len(item.Key) == len(Key{}):
		var e Entry
		if !deleted {
			e, err = decodeEntry(item.Value)
		}
		key := Key([]byte(item.Key))
		was := t.list.entries[key].Stage
		t.list.setEntry(key, e)
		if t.isLoaded && was != "" {
			t.cfg.KeyChanged(key, was)
		}
	}
	if err != nil {
		t.cfg.Log.Error("cannot read a guest or a pass; it is kept, but admits nobody", "bucket", bucket, "err", err)
	}
}

// ErrNotLoaded is returned while the State could not be read.
var ErrNotLoaded = errors.New("the guests have not been read from the state store")

// view calls f with the copy in memory.
func view[T any](t *Table, f func(*list, time.Time) (T, error)) (result T, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isLoaded {
		return result, ErrNotLoaded
	}
	return f(t.list, time.Now())
}

// change calls f while no other node or goroutine changes the table.
func (t *Table) change(ctx context.Context, f func(context.Context) error) error {
	return t.changing.Do(ctx, t.cfg.State, KeyBucket, "", func(ctx context.Context) error {
		err := t.cfg.Sync()
		if err != nil {
			return err
		}
		return f(context.WithoutCancel(ctx)) // Cancellation could leave the State and its copy different.
	})
}

// write changes the State and its copy. A nil record deletes the item.
func (t *Table) write(ctx context.Context, bucket, key string, record any) error {
	item := inbox.Item{Key: key}
	if record != nil {
		item.Value, _ = json.Marshal(record) // all its fields can be encoded
	}
	return mirror.Write(ctx, t.cfg.State, bucket, item, t.applyTo(bucket))
}

// Standing returns what a key's entry allows. The error is a Refusal, ErrStranger or ErrNotLoaded.
func (t *Table) Standing(key Key) (Standing, error) {
	return view(t, func(l *list, now time.Time) (Standing, error) { return l.standing(key, now) })
}

// FormerStanding returns the standing that an applicant had as a guest, if it was one.
func (t *Table) FormerStanding(key Key) (_ Standing, ok bool) {
	e, _ := t.entry(key) // zero after an error, which Standing reports
	if e.Stage != Applicant || e.WithoutPass().Stage != Guest {
		return Standing{}, false
	}
	return Standing{Stage: Guest, Sponsor: e.Sponsor, Inviter: Key(e.Inviter)}, true
}

// Offer returns the standing that a key would get by presenting the pass with an ID.
func (t *Table) Offer(key Key, id string) (Standing, error) {
	return view(t, func(l *list, now time.Time) (Standing, error) { return l.offer(key, id, now) })
}

// Present makes a key an applicant of a pass. seen is the key's stage before the caller decided on that. If it has
// changed since, Present does nothing, so that it never undoes an addition.
func (t *Table) Present(ctx context.Context, key Key, id string, seen Stage) error {
	var applicant Entry
	isNeeded := func(l *list, now time.Time) (bool, error) {
		if e := l.entries[key]; e.Pass == id || e.Stage != seen {
			return false, nil
		}
		applicant = l.present(key, id, now)
		_, err := l.offer(key, id, now)
		return err == nil, err
	}
	needed, err := view(t, isNeeded)
	if !needed {
		return err
	}
	return t.change(ctx, func(ctx context.Context) error {
		needed, err := view(t, isNeeded)
		if !needed {
			return err
		}
		return t.write(ctx, KeyBucket, string(key[:]), applicant)
	})
}

// StageOf returns the stage of a key's entry, whether or not that admits it.
func (t *Table) StageOf(key Key) Stage {
	stage, _ := view(t, func(l *list, _ time.Time) (Stage, error) { return l.entries[key].Stage, nil })
	return stage
}

// CheckRoom returns why a sponsor's new pass would admit nobody, or nil.
func (t *Table) CheckRoom(sponsor string) error {
	_, err := view(t, func(l *list, _ time.Time) (any, error) { return nil, l.checkRoom(sponsor) })
	return err
}

// AllowLetter reports whether an applicant may send another letter, and counts it.
func (t *Table) AllowLetter(key Key) bool {
	allowed, _ := view(t, func(l *list, now time.Time) (bool, error) { return l.allowLetter(key, now), nil })
	return allowed
}

// PutPass registers a pass or changes its state, as far as its maker may.
func (t *Table) PutPass(ctx context.Context, id string, wanted Pass) error {
	var revised Pass
	revise := func(l *list, now time.Time) (isChange bool, _ error) {
		revised, isChange = l.revise(id, wanted, now)
		return isChange, nil
	}
	isChange, err := view(t, revise)
	if !isChange { // the usual case at each login, which needs no lock
		return err
	}
	return t.change(ctx, func(ctx context.Context) error {
		isChange, err := view(t, revise)
		if !isChange {
			return err
		}
		return t.write(ctx, PassBucket, id, revised)
	})
}

// AddGuest makes an applicant the guest of a pass's sponsor. It does nothing for other keys, which are admitted
// in another way or not at all. The error is ErrGuestLimit or one of the State.
func (t *Table) AddGuest(ctx context.Context, maker Key, id string, key Key) error {
	return t.change(ctx, func(ctx context.Context) error {
		e, err := view(t, func(l *list, now time.Time) (Entry, error) { return l.accept(maker, id, key, now) })
		if e.Format == 0 {
			return err
		}
		return t.write(ctx, KeyBucket, string(key[:]), e)
	})
}

// Remove deletes a key's entry. The error is ErrStranger if it has none.
func (t *Table) Remove(ctx context.Context, key Key) error {
	return t.change(ctx, func(ctx context.Context) error {
		_, err := t.entry(key)
		if err != nil {
			return err
		}
		return t.write(ctx, KeyBucket, string(key[:]), nil)
	})
}

// Promote makes a guest a User. The error is ErrStranger for a key that has never been a guest.
func (t *Table) Promote(ctx context.Context, key Key) error {
	return t.change(ctx, func(ctx context.Context) error {
		e, err := t.entry(key)
		if err != nil {
			return err
		}
		e = e.WithoutPass()
		if e.Stage == "" {
			return ErrStranger
		}
		e.Stage, e.Sponsor = User, ""
		return t.write(ctx, KeyBucket, string(key[:]), e)
	})
}

// Move gives a guest another sponsor and inviter. The error is ErrStranger unless it is a guest, or ErrGuestLimit.
func (t *Table) Move(ctx context.Context, key Key, sponsor string, inviter Key) error {
	return t.change(ctx, func(ctx context.Context) error {
		e, err := view(t, func(l *list, _ time.Time) (Entry, error) { return l.move(key, sponsor, inviter) })
		if err != nil {
			return err
		}
		return t.write(ctx, KeyBucket, string(key[:]), e)
	})
}

func (t *Table) entry(key Key) (Entry, error) {
	return view(t, func(l *list, _ time.Time) (Entry, error) {
		e, ok := l.entries[key]
		if !ok {
			return e, ErrStranger
		}
		return e, nil
	})
}

// All returns a copy of the entries.
func (t *Table) All() (iter.Seq2[Key, Entry], error) {
	return view(t, func(l *list, _ time.Time) (iter.Seq2[Key, Entry], error) { return l.all(), nil })
}

// Sweep deletes the passes that nobody answers any more, with their applicants, and the device passes that have expired.
func (t *Table) Sweep(ctx context.Context) error {
	return t.change(ctx, func(ctx context.Context) error {
		t.mu.Lock()
		ids, applicants := t.list.forgotten(time.Now())
		devices := t.list.expiredDevicePasses(time.Now())
		isLoaded := t.isLoaded
		t.mu.Unlock()
		if !isLoaded {
			return nil
		}
		for _, key := range applicants {
			err := t.forgetApplicant(ctx, key)
			if err != nil {
				return err
			}
		}
		for _, id := range ids {
			err := t.write(ctx, PassBucket, id, nil)
			if err != nil {
				return err
			}
		}
		return t.deleteDevicePasses(ctx, devices)
	})
}

// forgetApplicant gives a key the entry that it had before it presented a pass, if any.
func (t *Table) forgetApplicant(ctx context.Context, key Key) error {
	e, err := t.entry(key)
	if err != nil {
		return err
	}
	former := e.WithoutPass()
	if former.Stage == "" {
		return t.write(ctx, KeyBucket, string(key[:]), nil)
	}
	return t.write(ctx, KeyBucket, string(key[:]), former)
}
