package delivery

import (
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/standby"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A receiver is a consumer that is not yielding. For the Remote, an address without a receiver is absent, since its
// receiver may be on another server. Any consumer has the first choice of the messages on this one.

// isReceiver may be called on nil. The caller holds the recipient's lock.
func (s *Session) isReceiver() bool { return s != nil && s.standing.standby != standby.Yielding }

func (rc *recipient) hasReceiver() bool {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.consumer.isReceiver()
}

// HasReceiver reports whether a has a receiver.
func (r *Router) HasReceiver(a msg.Address) bool {
	rc := r.recipients.find(a)
	return rc != nil && rc.hasReceiver()
}

// staysHere reports whether a message that the consumer has not taken is stored without asking the Remote. The
// caller holds mu.
func (rc *recipient) staysHere(m *msg.Message, reason offerResult) bool {
	switch {
	case rc.consumer == nil:
		return false
	case rc.consumer.isReceiver():
		return reason != unavailable || rc.flow.forwarded == 0 // Otherwise a forwarded message could still come before this one.
	}
	return rc.consumer.queue.Fits(m)
}

// Wanted reports whether the recipient of an entry has a consumer that selects it, and has not skipped it.
func (r *Router) Wanted(stored *inbox.Entry) bool {
	rc := r.recipients.find(stored.To)
	if rc == nil {
		return false
	}
	consumer, _ := rc.sessions()
	if consumer == nil {
		return false
	}
	m, _ := r.Open(stored)
	e := *stored
	e.ID = m.ID
	return consumer.queue.Fits(&m) && !consumer.queue.Entries().Skipped(&e)
}

// announceKept tells the Remote that the inbox has a message which may be for a session on another server.
func (rc *recipient) announceKept() {
	if remote := rc.router.config.Remote(); remote != nil {
		remote.Kept(rc.addr)
	}
}
