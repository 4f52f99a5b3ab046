package transfer

import (
	"time"

	"github.com/sotto-relay/sotto/internal/wire/filepart"
)

// This file has the receiver's side of spec native.md, "Files for an absent recipient". The sender
// of such a file may be gone, so no part is acknowledged that might be needed again.

const (
	// Parts that wait for the policy fill the relay's window, so they are held only briefly, and
	// only up to twice its size.
	holdEarly = 5 * time.Second
	maxEarly  = 16 << 20 / filepart.MaxPartSize

	// maxSkipped is how many parts of one file can be deleted at once if its sender cancels it.
	maxSkipped = 256
)

// A storedFile is the additional state of a download that its sender may leave at the relay.
type storedFile struct {
	early     []earlyPart // parts that came before the policy's decision
	skippedIn Session     // the session in which such parts were skipped instead, or nil
	begun     bool        // a part after the first has come
	whole     bool        // the last part has come, and was stored

	ahead  skippedParts // parts that were skipped because an earlier one was missing
	gapEnd int64        // index of the first of them after the latest gap
}

type earlyPart struct {
	message *Message
	part    *filepart.Part
}

func (s *storedFile) takeEarly() []earlyPart {
	early := s.early
	s.early = nil
	return early
}

func (s *storedFile) skipEarly() {
	for _, e := range s.takeEarly() {
		s.skippedIn = e.message.Session
		e.message.skip()
	}
}

// skippedParts are parts that stay at the relay. They are remembered in case the file is cancelled.
type skippedParts struct{ messages []*Message }

func (s *skippedParts) skip(m *Message) {
	m.skip()
	if len(s.messages) < maxSkipped {
		s.messages = append(s.messages, m)
	}
}

func (s *skippedParts) discard() {
	for _, m := range s.messages {
		m.discard()
	}
}

// holdOffer handles a further offer. The earliest stays unacknowledged, since after a restart it
// has to come before all parts.
func (d *download) holdOffer(m *Message, redelivered bool) {
	switch {
	case redelivered:
		d.offer = m
	case d.stored == nil:
		d.offer.ack()
		d.offer, d.stored = m, new(storedFile)
	default:
		m.ack()
	}
	d.reportDue = d.reportDue || !redelivered
}

// maySeemSent reports whether the sender may have stored all of the file and left. If it is false,
// handleStray finds that out from the parts that follow.
func (d *download) maySeemSent() bool {
	return d.stored != nil && (d.stored.begun || d.file != nil || d.layout.parts() == 1)
}

// handleStoredPart handles a part after the first.
func (r *receiver) handleStoredPart(d *download, m *Message, p *filepart.Part) {
	s := d.stored
	s.begun, s.whole = true, s.whole || p.Last && m.isStored()
	switch {
	case m.Session == s.skippedIn:
		m.skip()
	case d.file != nil && int64(p.Index) > d.next && d.layout.fits(p):
		// The missing parts may come later, or be in another directory.
		if d.missing != d.next {
			d.missing, d.rewindDue, s.gapEnd = d.next, true, int64(p.Index)
		}
		s.ahead.skip(m)
	case d.file != nil:
		r.handleData(d, m, p)
		if d.next == s.gapEnd {
			s.gapEnd = 0
			r.refetch(m.Session)
		}
	default:
		if len(s.early) == 0 {
			time.AfterFunc(holdEarly, func() { r.jobs.post(0, s.skipEarly) })
		}
		if s.early = append(s.early, earlyPart{m, p}); len(s.early) > maxEarly {
			s.skipEarly()
		}
	}
}

// catchUp handles the parts that came before the policy accepted the file.
func (r *receiver) catchUp(d *download) {
	for _, e := range d.stored.takeEarly() {
		if r.life.Err() != nil {
			return
		}
		r.handlePart(e.message, e.part)
	}
	if s := d.stored.skippedIn; s != nil && r.active[d.key] == d {
		r.refetch(s)
	}
}

// refetch ends a session, so that the next login brings the parts that it has skipped.
func (r *receiver) refetch(s Session) { r.background.Go(func() { _ = s.Close() }) }

// release acknowledges a part that has been dealt with, or skips it if its file was postponed.
func (r *receiver) release(k key, m *Message) {
	if o, _ := r.history.get(k); o.postponed != nil && r.active[k] == nil {
		o.postponed.skip(m)
	} else {
		m.ack()
	}
}
