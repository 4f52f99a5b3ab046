package relay

import (
	"context"
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

// Deliver sends a message on behalf of the embedding program, as if a session of d had sent
// it. m.From is not authenticated, and the Policy is not consulted.
//
// Deliver neither encodes nor encrypts: m.Data must be in d's wire format. To send text or other data to a key,
// connect a client through [Server.Dial] instead. If d has a method PrepareMessage(*Message) error, as brep does, it
// checks and completes a copy of m first. Deliver returns its error, with CodeMalformed.
//
// Deliver waits until the message is delivered, stored or refused; a refusal is an Outcome,
// not an error. If ctx is done first, it returns ctx.Err(), and the message may still be
// delivered or stored. On a closed server it returns [ErrServerClosed]. A server that is out of its
// cluster refuses with CodeGoingAway, and may have stored the message nevertheless. One with Push refuses with
// CodeOverloaded until it has read its State.
func (s *Server) Deliver(ctx context.Context, d Dialect, m *Message) (Outcome, error) {
	prepared := *m
	prepared.To = canonical(m.To)
	if preparer, ok := d.(interface{ PrepareMessage(*Message) error }); ok {
		err := preparer.PrepareMessage(&prepared)
		if err != nil {
			return Outcome{Code: CodeMalformed}, err
		}
	}
	return s.deliver(ctx, d, &prepared, netip.Prefix{})
}

// deliver is Deliver for a message from a source.
func (s *Server) deliver(ctx context.Context, d Dialect, m *Message, source netip.Prefix) (Outcome, error) {
	if err := s.begin(); err != nil {
		return Outcome{Code: CodeGoingAway}, err
	}
	defer s.tasks.End()
	if s.host.Push != nil && s.admission.Bans().LoadErr != nil { // the recipient might get no push
		return s.ledger.Refuse(CodeOverloaded), nil
	}
	m.To, m.From = canonical(m.To), canonical(m.From)
	limits := s.limits.ForDialect(d)
	sender := &waitingSender{
		server: s, dialect: d.Name(), source: source, quota: s.quotaFor(d, &limits), settled: make(chan Receipt, 1),
	}
	origin := &delivery.Origin{Sender: sender, Flusher: &sender.flusher, Quota: &sender.quota}
	o, err := s.backend.mail.deliver(ctx, m, origin)
	if err != nil || o.Status != Pending {
		return o, err
	}
	select {
	case r := <-sender.settled:
		return r.Outcome, nil
	case <-ctx.Done():
		return o, ctx.Err()
	}
}

// A waitingSender is the delivery.Sender of one message that comes from no connection.
type waitingSender struct {
	server  *Server
	dialect string
	source  netip.Prefix
	quota   delivery.Quota
	flusher sendq.Flusher
	settled chan Receipt // settled has a capacity of one.
}

func (w *waitingSender) Source() netip.Prefix { return w.source }
func (w *waitingSender) Settled(r Receipt)    { w.settled <- r }
func (w *waitingSender) Limited(limit string) { w.server.limited(w.dialect, limit) }

// Remove deletes inbox entries, given by sequence number, that were delivered outside a
// session, and counts them as delivered. It returns the number of entries that existed. The
// error is [ErrServerClosed] or comes from the inbox.
func (s *Server) Remove(ctx context.Context, to Address, seqs ...uint64) (int, error) {
	if err := s.begin(); err != nil {
		return 0, err
	}
	defer s.tasks.End()
	to = canonical(to)
	s.waker.Arrived(to) // possibly at another relay of the mesh
	return s.router.Remove(ctx, to, seqs...)
}

// Watch returns a channel that receives a value after a message has been stored for a.
// Notifications that have not been received yet are coalesced, and may be spurious. The caller must call cancel
// to stop watching; the channel is never closed.
func (s *Server) Watch(a Address) (stored <-chan struct{}, cancel func()) {
	s.init()
	a, began := canonical(a), time.Now()
	stored, stop := s.router.Watch(a)
	return stored, func() {
		stop()
		if a.Realm == RealmMailbox { // a stream is what that dialect has for a session
			s.waker.Left(a, began)
		}
	}
}

// Waiting reports whether messages for a are in the inbox or being written to it. It returns
// true if the inbox fails.
func (s *Server) Waiting(a Address) bool {
	s.init()
	return s.router.Waiting(canonical(a))
}

// Online reports whether a session has the address a. A Forwarder may call Online and
// Waiting at any time.
func (s *Server) Online(a Address) bool {
	s.init()
	return s.online(canonical(a))
}

// online does not use the backend, which would make a escape to the heap.
func (s *Server) online(a Address) bool {
	if s.router.Online(a) {
		return true
	}
	parts, _ := s.clusterParts()
	return parts != nil && parts.Locations.Online(a)
}

// Flush starts a new pass over the inbox of a, to deliver entries whose lease has ended. It
// does not wait, and does nothing if a has no session.
func (s *Server) Flush(a Address) {
	s.init()
	s.backend.mail.rescan(canonical(a))
}

// Tell passes a notice about a message sent by a to the sessions of a, or to the [Follower]
// implementations if there are none. It does not retain n.
func (s *Server) Tell(a Address, n Notice) {
	s.init()
	var f sendq.Flusher
	f.Hold()
	defer f.Release()
	s.router.Notify(canonical(a), n, &f)
}
