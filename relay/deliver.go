package relay

import (
	"context"
	"slices"
)

// An outsider sends one message that comes from no connection.
type outsider struct {
	batcher
	dialect string
	lim     DialectLimits
	done    chan Receipt // with room for one
}

func (o *outsider) limits() *DialectLimits { return &o.lim }
func (o *outsider) settled(r Receipt)      { o.done <- r }

// Deliver sends a message on behalf of the embedding program, as if a session of d had sent
// it. m.Data must be in d's wire format. m.From is used as given, and the Policy is not
// consulted.
//
// Deliver waits until the message is delivered, stored or refused; a refusal is an Outcome,
// not an error. If ctx is done first, it returns ctx.Err(), and the message may still be
// delivered or stored. On a closed server it returns [ErrServerClosed].
func (s *Server) Deliver(ctx context.Context, d Dialect, m *Message) (Outcome, error) {
	if err := s.add(); err != nil {
		return Outcome{Code: CodeGoingAway}, err
	}
	defer s.wg.Done()
	by := &outsider{dialect: d.Name(), lim: s.limits.ForDialect(d), done: make(chan Receipt, 1)}
	m.received = 0
	o := s.route(m, by)
	if o.Status != Pending {
		return o, nil
	}
	select {
	case r := <-by.done:
		return r.Outcome, nil
	case <-ctx.Done():
		return o, ctx.Err()
	}
}

// Remove deletes inbox entries, given by sequence number, that were delivered outside a
// session, and counts them as delivered. It returns the number of entries that existed. The
// error is [ErrServerClosed] or comes from the inbox.
func (s *Server) Remove(ctx context.Context, to Address, seqs ...uint64) (int, error) {
	if err := s.add(); err != nil {
		return 0, err
	}
	defer s.wg.Done()
	if s.Inbox == nil {
		return 0, nil
	}
	n, err := s.Inbox.Delete(ctx, to, seqs...)
	s.count.stored.Add(-int64(n))
	s.count.delivered.Add(int64(n))
	return n, err
}

// Watch returns a channel that receives a value after a message has been stored for a.
// Notifications that have not been received yet are coalesced. The caller must call cancel
// to stop watching; the channel is never closed.
func (s *Server) Watch(a Address) (stored <-chan struct{}, cancel func()) {
	s.init()
	c := make(chan struct{}, 1)
	st := s.router.acquire(a)
	st.mu.Lock()
	st.watchers = append(st.watchers, c)
	st.mu.Unlock()
	return c, func() {
		st.mu.Lock()
		i := slices.Index(st.watchers, c)
		if i >= 0 {
			st.watchers = slices.Delete(st.watchers, i, i+1)
		}
		st.mu.Unlock()
		if i >= 0 {
			s.router.release(st)
		}
	}
}
