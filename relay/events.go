package relay

import (
	"context"
	"net/netip"

	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

// portEvents is a Port as the parts of the server see it: it passes their events on to the session.
// It is a separate type in order to keep these methods out of the Port's API.
type portEvents Port

func (p *Port) events() *portEvents { return (*portEvents)(p) }
func (e *portEvents) port() *Port   { return (*Port)(e) }

func (e *portEvents) Address() Address         { return e.port().Address() }
func (e *portEvents) Source() netip.Prefix     { return e.source }
func (e *portEvents) Context() context.Context { return e.ctx }
func (e *portEvents) Limited(limit string)     { e.port().Limited(limit) }
func (e *portEvents) End(err error)            { e.port().End(err) }
func (e *portEvents) Ended() <-chan struct{}   { return e.ended.Done() }
func (e *portEvents) AwaitingAcks()            { e.recipient.WatchAcks() }

// Notify leaves the flushing of the session's replies to f, since the caller may hold locks.
func (e *portEvents) Notify(n Notice, f *sendq.Flusher) {
	if s, ok := e.session.(Notified); ok {
		if e.flusher.Hold() {
			defer e.flusher.HandOver(f)
		}
		s.Notify(n)
	}
}

// Settled flushes the session's replies only after it has returned and released its own locks.
func (e *portEvents) Settled(r Receipt) {
	if s, ok := e.session.(Settler); ok && e.port().clusterLost() == nil {
		if e.flusher.Hold() {
			defer e.flusher.Release()
		}
		s.Settled(r)
	}
}

func (e *portEvents) KeepsUp() bool {
	s, ok := e.session.(Paced)
	return ok && s.KeepsUp()
}

func (e *portEvents) Observes(m *Message) bool {
	s, ok := e.session.(Observer)
	return ok && s.Observes(m)
}

func (e *portEvents) WriteFailed(err error, timedOut bool) {
	switch {
	case timedOut:
		e.Limited("WriteTimeout")
		e.End(&Refusal{Code: CodeOverloaded, Reason: "too slow", Err: err})
	case e.reader.throttled.Load():
		// The peer's messages may still be unread. The reader ends the connection after the last.
		e.queue.Stop()
	default:
		e.End(peerGone(err))
	}
}
