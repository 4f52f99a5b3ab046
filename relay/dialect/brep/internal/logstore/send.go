package logstore

import (
	"slices"

	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

// A lane is a queue of reads that may have something to send. It has a goroutine while it is not empty.
// Session.mu guards it.
type lane struct {
	reads   []*read
	running bool
}

// A turnState says whether a read or a tail is waiting for a goroutine, or has one.
type turnState uint8

const (
	idle turnState = iota
	queued
	running
	runningAgain // another turn has been requested during this one
)

// request asks for a turn, and reports whether the caller must queue it.
func (s *turnState) request() bool {
	switch *s {
	case idle:
		*s = queued
		return true
	case running:
		*s = runningAgain
	}
	return false
}

// finish ends a turn, and reports whether another one has been requested meanwhile.
func (s *turnState) finish() (again bool) {
	again = *s == runningAgain
	*s = idle
	return again
}

// sendNow sends a read what its tail has for it, unless that takes a turn because something has to be checked or waited
// for. It reports whether the read then has everything. The caller holds the tail's lock, and f does the write.
func (r *read) sendNow(roster [16]byte, f *sendq.Flusher) bool {
	s := r.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reads[r.id] != r || r.state != idle || !r.live || r.roster != roster {
		return false
	}
	if mayRead, _ := s.conn.Permissions(); !mayRead {
		return false
	}
	p, ok := r.tail.cached(r.after, r.credit)
	if !ok || p.bytes >= r.credit {
		return false
	}
	if len(p.entries) == 0 {
		return p.atEnd && r.reported
	}
	m := turnMemory{read: r}
	if !s.conn.HasRoom() || !m.reserve(p.entries) {
		return false
	}
	reply := logs.Reply{Roster: roster, Entries: p.entries}
	if p.atEnd {
		reply.Flags = logs.CaughtUp
	}
	s.sendPage(r.id, &reply, &m, f)
	r.after, r.credit, r.reported = p.next, r.credit-p.bytes, p.atEnd
	return p.atEnd
}

// schedule gives a read a turn, unless it has ended.
func (s *Session) schedule(r *read) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reads[r.id] == r && r.state.request() {
		s.enqueue(&s.due, r)
	}
}

// enqueue adds a read to a lane. The caller holds s.mu.
func (s *Session) enqueue(l *lane, r *read) {
	r.state, l.reads = queued, append(l.reads, r)
	if !l.running {
		l.running = true
		s.keeper.Tasks.Go(func() { s.send(l) })
	}
}

func (l *lane) remove(r *read) {
	l.reads = slices.DeleteFunc(l.reads, func(other *read) bool { return other == r })
}

// next ends the turn of a read, which may be nil, and returns the read whose turn it is. If there is none,
// the lane's goroutine must end.
func (s *Session) next(l *lane, last *read) (r *read) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case last == nil || s.reads[last.id] != last:
	case last.awaited != nil:
		s.enqueue(&s.waiting, last)
	case last.state.finish():
		s.enqueue(&s.due, last)
	}
	if l.running = len(l.reads) > 0; l.running {
		r = l.reads[0]
		r.state, l.reads = running, slices.Delete(l.reads, 0, 1)
	}
	return r
}

// send gives the reads of a lane one page each in turn, as fast as the peer takes them.
func (s *Session) send(l *lane) {
	for r := s.next(l, nil); r != nil && s.conn.WaitForRoom(); r = s.next(l, r) {
		r.takeTurn()
	}
}

// takeTurn sends the read's next reply, if there is one and there is memory for it.
func (r *read) takeTurn() {
	s, m := r.session, &turnMemory{read: r}
	defer m.release()
	if m.awaitPage() != nil || !s.isActive(r) {
		return
	}
	step := r.nextPage
	if !r.tail.log.IsLog() {
		step = r.fetchRoster
	} else if r.mode == logs.Before {
		step = r.onlyPage
	}
	reply, err := step(m)
	if m.endLoad(); err != nil {
		reply = s.lastReply(r.tail.group, err)
	}
	if reply != nil && (reply.Flags&logs.Last == 0 || s.stop(r)) {
		s.sendPage(r.id, reply, m, nil)
	}
}
