package inbox

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync/atomic"
	"time"
)

// Hooks say what [Wrap] adds to a store. Any may be nil. They are called concurrently, some under the relay's
// locks, so they must not wait for I/O or use the store.
type Hooks struct {
	// Observe is called after each call of a method that takes a context.
	Observe func(context.Context, Call)

	// Encode is applied to the Data of every entry on its way into the store, and Decode on its way out. Set
	// both or neither. They must not change or retain data. Quotas and totals count the encoded bytes.
	//
	// To add Encode to a store that already has entries, Decode must recognize the unencoded entries and
	// return them unchanged. Decode must stay for as long as the store has encoded entries; see
	// [CheckEncoding].
	//
	// An entry for which Decode fails is kept until it expires. If it is a message, Entries passes over it, so that
	// the recipient gets its other mail, and [slog.Default] gets a warning. If it is part of a group's log, the
	// read fails, since a relay must not mistake an unreadable roster for a missing one.
	Encode func(to Address, data []byte) []byte
	Decode func(to Address, data []byte) ([]byte, error)
}

// A Call describes a finished call of a wrapped store.
type Call struct {
	Method   string        // such as "Put"
	Duration time.Duration // Duration lasts until the callback for Put, and until the end of the loop for Entries.

	// Err may be an ordinary refusal. For a pool, a relay looks IDs up with calls of Put that fail with ErrInboxFull.
	Err error
}

// Wrap returns a store that passes all calls on to s, through the hooks. It has the optional interfaces that s has,
// which [As] finds, and none of them bypasses the hooks. It panics if only one of Encode and Decode is set.
//
// Prefer it to a struct that embeds a Store, which hides the optional interfaces.
func Wrap(s Store, h Hooks) Store {
	if (h.Encode == nil) != (h.Decode == nil) {
		panic("inbox: Wrap needs both Hooks.Encode and Hooks.Decode, or neither")
	}
	return &wrapper{inner: s, hooks: h}
}

// A wrapper has the methods of Store.
type wrapper struct {
	inner Store
	hooks Hooks

	warned atomic.Int64 // when a message was last reported as skipped, in Unix seconds
}

// logRealm is relay.RealmLog.
const logRealm = 6

// A call is an observed call in progress.
type call struct {
	ctx     context.Context
	observe func(context.Context, Call)
	method  string
	began   time.Time
}

func (w *wrapper) begin(ctx context.Context, method string) call {
	if w.hooks.Observe == nil {
		return call{}
	}
	return call{ctx: ctx, observe: w.hooks.Observe, method: method, began: time.Now()}
}

// end returns err.
func (c call) end(err error) error {
	if c.observe != nil {
		c.observe(c.ctx, Call{Method: c.method, Duration: time.Since(c.began), Err: err})
	}
	return err
}

// observed returns the callback of a put, which is called after Observe.
func (w *wrapper) observed(ctx context.Context, method string, done func(Result)) func(Result) {
	if w.hooks.Observe == nil {
		return done
	}
	c := w.begin(ctx, method)
	return func(r Result) {
		_ = c.end(r.Err)
		done(r)
	}
}

// encode returns an entry for the inner store. It does not change e.
func (w *wrapper) encode(to Address, e *Entry) *Entry {
	if w.hooks.Encode == nil {
		return e
	}
	encoded := *e
	encoded.Data = w.hooks.Encode(to, e.Data)
	return &encoded
}

var errDecode = errors.New("inbox: Hooks.Decode failed")

// decode changes entries that the inner store has returned.
func (w *wrapper) decode(to Address, entries ...*Entry) error {
	if w.hooks.Decode == nil {
		return nil
	}
	for _, e := range entries {
		data, err := w.hooks.Decode(to, e.Data)
		if err != nil {
			return fmt.Errorf("%w for entry %d: %w", errDecode, e.Seq, err)
		}
		e.Data = data
	}
	return nil
}

func (w *wrapper) Put(ctx context.Context, e *Entry, q Quota, done func(Result)) {
	done = w.observed(ctx, "Put", done)
	w.inner.Put(ctx, w.encode(e.To, e), q, done)
}

func (w *wrapper) Entries(ctx context.Context, to Address, from uint64) iter.Seq2[*Entry, error] {
	if w.hooks.Observe == nil && w.hooks.Decode == nil {
		return w.inner.Entries(ctx, to, from)
	}
	return func(yield func(*Entry, error) bool) {
		c := w.begin(ctx, "Entries")
		for e, err := range w.inner.Entries(ctx, to, from) {
			if err == nil {
				err = w.decode(to, e)
				if err != nil && to.Realm != logRealm {
					w.reportSkipped(err)
					continue
				}
			}
			if err != nil {
				yield(nil, c.end(err))
				return
			}
			if !yield(e, nil) {
				break
			}
		}
		_ = c.end(nil)
	}
}

// reportSkipped warns at most once a minute.
func (w *wrapper) reportSkipped(err error) {
	now, last := time.Now().Unix(), w.warned.Load()
	if now-last >= 60 && w.warned.CompareAndSwap(last, now) {
		slog.Warn("inbox: a stored message cannot be decoded; it is kept, but not delivered", "err", err)
	}
}

func (w *wrapper) Delete(ctx context.Context, to Address, seqs ...uint64) (int, error) {
	c := w.begin(ctx, "Delete")
	n, err := w.inner.Delete(ctx, to, seqs...)
	return n, c.end(err)
}

func (w *wrapper) Lease(ctx context.Context, to Address, until time.Time, seqs ...uint64) ([]uint64, error) {
	c := w.begin(ctx, "Lease")
	leased, err := w.inner.Lease(ctx, to, until, seqs...)
	return leased, c.end(err)
}

func (w *wrapper) Release(ctx context.Context, to Address, seqs ...uint64) error {
	c := w.begin(ctx, "Release")
	return c.end(w.inner.Release(ctx, to, seqs...))
}

func (w *wrapper) Count(ctx context.Context, to Address) (messages int, bytes int64, err error) {
	c := w.begin(ctx, "Count")
	messages, bytes, err = w.inner.Count(ctx, to)
	return messages, bytes, c.end(err)
}

func (w *wrapper) Totals(ctx context.Context) (messages int, bytes int64, err error) {
	c := w.begin(ctx, "Totals")
	messages, bytes, err = w.inner.Totals(ctx)
	return messages, bytes, c.end(err)
}

func (w *wrapper) Purge(ctx context.Context, max int, expired func(*Entry)) (int, error) {
	c := w.begin(ctx, "Purge")
	n, err := w.inner.Purge(ctx, max, expired)
	return n, c.end(err)
}

func (w *wrapper) Close() error { return w.inner.Close() }
