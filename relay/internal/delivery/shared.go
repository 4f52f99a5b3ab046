package delivery

import (
	"context"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file holds what a Router does instead of Send when it shares its inbox with other servers.
// Every storable message then goes through the inbox, and only the backlog reader queues it. No
// message has its only copy in a queue, so nothing ever returns from there to the inbox, and the
// reader's cursor skips nothing that another server has stored.

func (r *Router) isShared() bool { return r.config.Broadcast != nil }

// A PutFunc is like inbox.Store.Put, but may retain e.
type PutFunc func(e *inbox.Entry, done func(inbox.Result))

// Put calls f, which chooses the quota itself.
func (f PutFunc) Put(_ context.Context, e *inbox.Entry, _ inbox.Quota, done func(inbox.Result)) {
	f(e, done)
}

// Post stores m with put, and calls done with the outcome. m must not change until then. Post does
// not wake the recipient.
func (r *Router) Post(m *msg.Message, origin *Origin, received time.Time, put PutFunc, done func(msg.Outcome)) {
	if err := r.checkPut(origin.Sender, m); err != nil {
		done(r.countPut(inbox.Result{Err: err}, m.ID, origin.Sender))
		return
	}
	rc := r.recipients.acquire(m.To)
	entry := rc.newEntry(m, r.sinceStart(received), origin.Quota)
	finish := r.reporting(entry, origin.Sender, func(result inbox.Result) {
		rc.release()
		m.Turn.Decide(result.Err)
		done(r.countPut(result, m.ID, origin.Sender))
	})
	backdate(entry, m)
	r.puts.Put(r.config.Context, rc.storeFor(m, put, nil), entry, r.QuotaFor(m, origin.Quota.Quota), finish)
}

// Wake tells the consumer and the watchers of a that a message has been stored.
func (r *Router) Wake(a msg.Address) {
	if rc := r.recipients.find(a); rc != nil {
		rc.wakeUp(false)
	}
}

// WakeAll is Wake and Rescan for every address.
func (r *Router) WakeAll() {
	r.pools.RescanAll()
	for _, rc := range r.recipients.list() {
		rc.wakeUp(true)
	}
}

func (rc *recipient) wakeUp(rescan bool) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	for _, w := range rc.watchers {
		chans.Signal(w)
	}
	switch {
	case rc.consumer == nil:
		return
	case rescan && rc.reader == nil:
		rc.flow.cursor = 0 // nothing is outstanding, so one pass does both
	case rescan:
		rc.flow.rescan = true
	}
	rc.flow.unread = true
	rc.flow.divert()
	rc.ensureReader()
	chans.Signal(rc.wake)
}

// Copy queues copies of m for the local sessions of its recipient that do not consume the inbox. It
// reports whether a secondary session took one.
func (r *Router) Copy(m *msg.Message, f *sendq.Flusher) bool {
	rc := r.recipients.find(m.To)
	return rc != nil && rc.copyToOthers(&envelope{Message: m, origin: &Origin{Flusher: f}})
}

// Offer queues an ephemeral message for the local consumer, even ahead of its backlog. It returns
// CodeNone, or the reason why it could not.
func (r *Router) Offer(m *msg.Message, f *sendq.Flusher) msg.Code {
	rc := r.recipients.find(m.To)
	if rc == nil {
		return msg.CodeNotHere
	}
	rc.mu.Lock()
	s, result := rc.consumer, sendq.Stopped
	if s != nil && !s.isWorker() {
		result = s.queue.PushDirect(m, sendq.Meta{})
	}
	rc.mu.Unlock()
	switch result {
	case sendq.NeedsFlush:
		f.Schedule(s.queue)
		return msg.CodeNone
	case sendq.Pushed:
		return msg.CodeNone
	case sendq.Full:
		return msg.CodeOverloaded
	}
	return msg.CodeNotHere
}

// Promote makes a session that only gets copies the consumer. It may be called from any goroutine.
func (s *Session) Promote() {
	rc := s.recipient.Load()
	if rc == nil {
		return
	}
	rc.order.Lock()
	defer rc.order.Unlock()
	rc.mu.Lock()
	handover := false
	if i := slices.Index(rc.sharers, s); i >= 0 {
		rc.sharers = slices.Delete(rc.sharers, i, i+1)
		handover = rc.setConsumer(s, confirmation{})
	}
	rc.mu.Unlock()
	rc.endHandover(handover)
}

// Evict closes a session that has been replaced. It may be called from any goroutine.
func (s *Session) Evict() {
	if rc := s.recipient.Load(); rc != nil {
		rc.detach(s)
	}
	s.conn.End(Replaced())
}

// ReaderDone returns a channel that is closed once the entries that were delivered to the session
// have been deleted, or nil if it has never consumed an inbox. It must no longer be the consumer.
func (s *Session) ReaderDone() <-chan struct{} {
	if done := s.readerDone.Load(); done != nil {
		return *done
	}
	return nil
}
