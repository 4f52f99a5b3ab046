package logstore

import (
	"slices"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// A lane is a queue of reads that may have something to send. It has a goroutine while it is not empty.
// Session.mu guards it.
type lane struct {
	reads   []*read
	running bool
}

// A readState says whether a read is in a lane.
type readState uint8

const (
	idle readState = iota
	queued
	sending
	sendingAgain // it has been scheduled during its turn
)

// schedule gives a read a turn, unless it has ended.
func (s *Session) schedule(r *read) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.reads[r.id] != r:
	case r.state == idle:
		s.enqueue(&s.due, r)
	case r.state == sending:
		r.state = sendingAgain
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
	case last.state == sendingAgain:
		s.enqueue(&s.due, last)
	default:
		last.state = idle
	}
	if l.running = len(l.reads) > 0; l.running {
		r = l.reads[0]
		r.state, l.reads = sending, slices.Delete(l.reads, 0, 1)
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
		s.sendPage(r.id, reply, m)
	}
}
