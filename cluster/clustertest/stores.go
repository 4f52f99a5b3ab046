package clustertest

import (
	"bytes"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

// maxPuts is the number of a node's puts that can be pending before Put blocks.
const maxPuts = 1 << 16

// A store is a node's fenced view of the shared inbox. Its fields are guarded by db.mu.
type store struct {
	node   *Node
	closed bool
	puts   []put // a goroutine runs commit while there are any
}

type put struct {
	ctx               context.Context
	member            *member
	entry             *inbox.Entry
	absent, connected inbox.Quota
	done              func(inbox.Result, []cluster.Row)
}

func (s *store) Durable() bool { return true }

func (s *store) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	clone := *e
	clone.Data = bytes.Clone(e.Data)
	s.node.db.mu.Lock()
	s.enqueue(put{ctx, s.node.member, &clone, q, q, func(r inbox.Result, _ []cluster.Row) { done(r) }})
}

// enqueue is called with db.mu held, and releases it.
func (s *store) enqueue(p put) {
	for len(s.puts) >= maxPuts {
		s.node.changed.Wait()
	}
	closed := s.closed
	if !closed {
		if s.puts = append(s.puts, p); len(s.puts) == 1 {
			go s.commit()
		}
	}
	s.node.db.mu.Unlock()
	if closed {
		p.done(inbox.Result{Err: inbox.ErrClosed}, nil)
	}
}

// commit completes the pending puts in order.
func (s *store) commit() {
	db := s.node.db
	db.mu.Lock()
	defer db.mu.Unlock()
	for len(s.puts) > 0 {
		p := s.puts[0]
		var rows []cluster.Row
		res := inbox.Result{Err: s.node.await(p.ctx, p.member)}
		if res.Err == nil {
			rows = db.rows(cluster.Set{Kind: cluster.Sessions, Name: p.entry.To})
			q := p.absent
			if slices.ContainsFunc(rows, func(r cluster.Row) bool { return !r.Passive }) {
				q = p.connected
			}
			db.inbox.Put(p.ctx, p.entry, q, func(r inbox.Result) { res = r })
		}
		db.mu.Unlock()
		p.done(res, rows)
		db.mu.Lock()
		s.puts[0] = put{}
		s.puts = s.puts[1:]
		s.node.changed.Broadcast()
	}
}

func (s *store) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	return fenced(ctx, s.node, &s.closed, s.node.db.inbox.Entries(ctx, to, from))
}

// fenced checks the membership before a read, and again before each of its results.
func fenced[T any](ctx context.Context, n *Node, closed *bool, seq iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		allowed := func() bool {
			err := n.do(ctx, closed, func() error { return nil })
			if err != nil {
				yield(*new(T), err)
			}
			return err == nil
		}
		if allowed() {
			seq(func(v T, err error) bool { return allowed() && yield(v, err) })
		}
	}
}

func (s *store) PageBefore(ctx context.Context, to inbox.Address, before uint64, limit, maxBytes int) (page []*inbox.Entry, more bool, err error) {
	err = s.node.do(ctx, &s.closed, func() error {
		page, more, err = s.node.db.inbox.PageBefore(ctx, to, before, limit, maxBytes)
		return err
	})
	return page, more, err
}

func (s *store) PutAndReplace(ctx context.Context, e *inbox.Entry, q inbox.Quota, replacements []*inbox.Entry) (r inbox.Result) {
	r.Err = s.node.do(ctx, &s.closed, func() error {
		r = s.node.db.inbox.PutAndReplace(ctx, e, q, replacements)
		return r.Err
	})
	return r
}

func (s *store) Recipients(ctx context.Context) (list []inbox.Recipient, err error) {
	err = s.node.do(ctx, &s.closed, func() error {
		list, err = s.node.db.inbox.Recipients(ctx)
		return err
	})
	return list, err
}

func (s *store) Messages(ctx context.Context, to inbox.Address) (list []inbox.Message, err error) {
	err = s.node.do(ctx, &s.closed, func() error {
		list, err = s.node.db.inbox.Messages(ctx, to)
		return err
	})
	return list, err
}

func (s *store) Delete(ctx context.Context, to inbox.Address, seqs ...uint64) (n int, err error) {
	err = s.node.do(ctx, &s.closed, func() error {
		if n, err = s.node.db.inbox.Delete(ctx, to, seqs...); err == nil {
			s.forgetLeases(to, seqs...)
		}
		return err
	})
	return n, err
}

func (s *store) Lease(ctx context.Context, to inbox.Address, until time.Time, seqs ...uint64) (leased []uint64, err error) {
	err = s.node.do(ctx, &s.closed, func() error {
		leased, err = s.node.db.inbox.Lease(ctx, to, until, seqs...)
		for _, seq := range leased {
			s.node.db.leases[lease{to, seq}] = s.node.member
		}
		return err
	})
	return leased, err
}

func (s *store) Release(ctx context.Context, to inbox.Address, seqs ...uint64) error {
	return s.node.do(ctx, &s.closed, func() error {
		err := s.node.db.inbox.Release(ctx, to, seqs...)
		if err == nil {
			s.forgetLeases(to, seqs...)
		}
		return err
	})
}

func (s *store) forgetLeases(to inbox.Address, seqs ...uint64) {
	for _, seq := range seqs {
		delete(s.node.db.leases, lease{to, seq})
	}
}

func (s *store) Count(ctx context.Context, to inbox.Address) (messages int, size int64, err error) {
	err = s.node.do(ctx, &s.closed, func() error {
		messages, size, err = s.node.db.inbox.Count(ctx, to)
		return err
	})
	return messages, size, err
}

func (s *store) Totals(ctx context.Context) (messages int, size int64, err error) {
	err = s.node.do(ctx, &s.closed, func() error {
		messages, size, err = s.node.db.inbox.Totals(ctx)
		return err
	})
	return messages, size, err
}

func (s *store) RealmTotals(ctx context.Context, r inbox.Realm) (messages int, size int64, err error) {
	err = s.node.do(ctx, &s.closed, func() error {
		messages, size, err = s.node.db.inbox.RealmTotals(ctx, r)
		return err
	})
	return messages, size, err
}

func (s *store) Capacity() (messages int, size int64, overhead int) {
	return s.node.db.inbox.Capacity()
}

func (s *store) Addressees(ctx context.Context) (all []inbox.Address, err error) {
	err = s.node.do(ctx, &s.closed, func() error {
		all, err = s.node.db.inbox.Addressees(ctx)
		return err
	})
	return all, err
}

func (s *store) Purge(ctx context.Context, limit int, expired func(*inbox.Entry)) (int, error) {
	var purged []*inbox.Entry
	err := s.node.do(ctx, &s.closed, func() error {
		_, err := s.node.db.inbox.Purge(ctx, limit, func(e *inbox.Entry) {
			s.forgetLeases(e.To, e.Seq)
			purged = append(purged, e)
		})
		return err
	})
	if expired != nil {
		for _, e := range purged {
			expired(e)
		}
	}
	return len(purged), err
}

func (s *store) Close() error {
	s.node.db.mu.Lock()
	defer s.node.db.mu.Unlock()
	s.closed = true
	for len(s.puts) > 0 {
		s.node.changed.Wait()
	}
	return nil
}

// A state is a node's fenced view of the shared State.
type state struct {
	node   *Node
	closed bool // guarded by db.mu
}

func (s *state) Get(ctx context.Context, bucket, key string) (value []byte, ok bool, err error) {
	err = s.node.do(ctx, &s.closed, func() error {
		value, ok, err = s.node.db.state.Get(ctx, bucket, key)
		return err
	})
	return value, ok, err
}

func (s *state) Put(ctx context.Context, bucket, key string, value []byte) error {
	return s.node.do(ctx, &s.closed, func() error { return s.node.db.state.Put(ctx, bucket, key, value) })
}

func (s *state) Delete(ctx context.Context, bucket, key string) error {
	return s.node.do(ctx, &s.closed, func() error { return s.node.db.state.Delete(ctx, bucket, key) })
}

func (s *state) Range(ctx context.Context, bucket, from string) iter.Seq2[inbox.Item, error] {
	return fenced(ctx, s.node, &s.closed, s.node.db.state.Range(ctx, bucket, from))
}

func (s *state) Close() error {
	s.node.set(&s.closed, true)
	return nil
}
