package inboxtest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/inboxtest"
)

// The stores in this file use every freedom that the contracts give them, and must pass.

func TestOddStores(t *testing.T) {
	for name, open := range map[string]func(*testing.T) inbox.Store{
		"microseconds": func(*testing.T) inbox.Store {
			return oddStore{inbox.NewMemory(nil), func(t time.Time) time.Time { return t.Round(time.Microsecond) }}
		},
		"milliseconds until 2262, in batches": func(*testing.T) inbox.Store {
			return newBatchingStore(oddStore{inbox.NewMemory(nil), func(t time.Time) time.Time {
				if last := time.Unix(0, math.MaxInt64); t.After(last) {
					return last
				}
				return t.Truncate(time.Millisecond)
			}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inboxtest.TestStore(t, open, &inboxtest.Options{SenderBytes: true})
		})
	}
}

// An oddStore has only the basic interface. It rounds times, ignores contexts, wraps its errors, prefers ErrInboxFull
// to ErrSenderQuota, returns leases in reverse, and yields entries that are put during the loop.
type oddStore struct {
	inner *inbox.Memory
	round func(time.Time) time.Time
}

var background = context.Background()

func wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("odd: %w", err)
}

func (s oddStore) Put(_ context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	rounded := *e
	rounded.Stored, rounded.Expires = s.round(e.Stored), s.round(e.Expires)
	s.inner.Put(background, &rounded, q, func(r inbox.Result) {
		if errors.Is(r.Err, inbox.ErrSenderQuota) {
			if n, _, _ := s.inner.Count(background, e.To); q.Messages > 0 && n >= q.Messages && !q.DropOldest {
				r.Err = inbox.ErrInboxFull
			}
		}
		slices.Reverse(r.Expired)
		r.Err = wrap(r.Err)
		done(r)
	})
}

func (s oddStore) Entries(_ context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	return func(yield func(*inbox.Entry, error) bool) {
		for next, found := from, true; found; {
			found = false
			for e, err := range s.inner.Entries(background, to, next) {
				if !yield(e, wrap(err)) || err != nil {
					return
				}
				next, found = e.Seq+1, true
			}
		}
	}
}

func (s oddStore) Delete(_ context.Context, to inbox.Address, seqs ...uint64) (int, error) {
	n, err := s.inner.Delete(background, to, seqs...)
	return n, wrap(err)
}

func (s oddStore) Lease(_ context.Context, to inbox.Address, until time.Time, seqs ...uint64) ([]uint64, error) {
	leased, err := s.inner.Lease(background, to, s.round(until), seqs...)
	slices.Reverse(leased)
	return leased, wrap(err)
}

func (s oddStore) Release(_ context.Context, to inbox.Address, seqs ...uint64) error {
	return wrap(s.inner.Release(background, to, seqs...))
}

func (s oddStore) Count(_ context.Context, to inbox.Address) (int, int64, error) {
	messages, size, err := s.inner.Count(background, to)
	return messages, size, wrap(err)
}

func (s oddStore) Totals(context.Context) (int, int64, error) {
	messages, size, err := s.inner.Totals(background)
	return messages, size, wrap(err)
}

func (s oddStore) Purge(_ context.Context, limit int, expired func(*inbox.Entry)) (int, error) {
	if limit <= 0 {
		limit = math.MaxInt // as in SQLite
	}
	n, err := s.inner.Purge(background, limit, expired)
	return n, wrap(err)
}

func (s oddStore) Close() error { return s.inner.Close() }

// slowest is nearly the longest that a call may take, and no whole number of microseconds.
const slowest = 10*time.Millisecond - 333

// A batchingStore gathers puts for a while, and has a ticker that never rests.
type batchingStore struct {
	inbox.Store
	stop    context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	puts   []func()
	closed bool
}

func newBatchingStore(inner inbox.Store) *batchingStore {
	ctx, stop := context.WithCancel(background)
	s := &batchingStore{Store: inner, stop: stop}
	s.running.Go(func() {
		for tick := time.Tick(time.Second); ctx.Err() == nil; {
			select {
			case <-tick:
			case <-ctx.Done():
			}
		}
	})
	return s
}

func (s *batchingStore) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	c := *e
	c.Data = bytes.Clone(e.Data)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		done(inbox.Result{Err: inbox.ErrClosed})
		return
	}
	s.puts = append(s.puts, func() { s.Store.Put(ctx, &c, q, done) })
	if len(s.puts) == 1 {
		s.running.Go(s.commitSoon)
	}
}

func (s *batchingStore) commitSoon() {
	time.Sleep(slowest)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, put := range s.puts {
		put()
	}
	s.puts = nil
}

func (s *batchingStore) Count(ctx context.Context, to inbox.Address) (int, int64, error) {
	time.Sleep(slowest)
	return s.Store.Count(ctx, to)
}

func (s *batchingStore) Close() error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.stop()
	s.running.Wait()
	return s.Store.Close()
}

// An oddState ignores contexts, and looks for the next key only when the body of the loop has returned. So it
// yields every item that is put after the current one.
type oddState struct{ inbox.State }

func (s oddState) Get(_ context.Context, bucket, key string) ([]byte, bool, error) {
	value, ok, err := s.State.Get(background, bucket, key)
	return value, ok, wrap(err)
}

func (s oddState) Range(_ context.Context, bucket, from string) iter.Seq2[inbox.Item, error] {
	return func(yield func(inbox.Item, error) bool) {
		for next, found := from, true; found; {
			found = false
			for item, err := range s.State.Range(background, bucket, next) {
				if !yield(item, wrap(err)) || err != nil {
					return
				}
				next, found = item.Key+"\x00", true
				if bucket == "b" { // only this one is changed during a loop, and elsewhere this would be slow
					break
				}
			}
		}
	}
}

func TestOddState(t *testing.T) {
	t.Parallel()
	inboxtest.TestState(t, func(*testing.T) inbox.State { return oddState{inbox.NewMemoryState(nil)} }, nil)
}
