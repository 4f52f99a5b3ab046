package logstore

import (
	"context"
	"maps"
	"slices"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// A read is a READ frame that has not had its last reply.
type read struct {
	session        *Session
	id             [16]byte
	tail           *tail
	previous, next *read // These link the reads of the tail. They are guarded by tail.mu.
	charge         readCharge
	state          turnState // guarded by Session.mu
	mode           logs.Mode

	// These belong to the goroutine that gives the read its turn. While it is idle, Session.mu guards them.
	live     bool // it has reached the end of the log, and uses the tail
	reported bool // the last reply said that it had caught up
	after    logs.Anchor
	credit   int
	roster   [16]byte    // the id of the one that has admitted its last turn
	snapshot [16]byte    // the id of the last snapshot that it has sent or reported
	awaited  *pageKey    // the page for which its last turn had no memory, or nil
	move     *storedMove // the last one that it has reported, or nil
}

// read handles a READ frame. Unless it returns an error, it sees to the replies.
func (s *Session) read(f *frame.Brep) (*group, error) {
	q, err := logs.DecodeRead(f.Payload)
	if err != nil {
		return nil, errMalformed
	}
	s.mu.Lock()
	other, n := s.reads[f.ID], len(s.reads)
	s.mu.Unlock()
	if q.Mode == logs.Stop {
		s.stop(other)
		return nil, nil
	}
	g := s.hold(q.Log.Group())
	if err := s.conn.AskToRead(addressOf(q.Log)); err != nil {
		return g, err
	}
	err = s.admitRead(g, &q)
	if err != nil {
		return g, err
	}
	switch {
	case other != nil:
		s.stop(other) // the refusal is its last reply too
		return g, errReadID
	case q.Mode == logs.Check:
		return g, s.check(f.ID, g, q.Log)
	case n >= maxReads:
		s.conn.Limited("LogReads")
		return g, errReads
	}
	if q.Mode == logs.Find {
		seq, err := s.keeper.store.seqOf(s.conn.Context(), q.Log, q.Sender, q.After.ID)
		if err != nil {
			return g, err
		}
		q = logs.Read{Log: q.Log, Mode: logs.Before, After: logs.Anchor{Seq: seq + 1}, Credit: 1}
	}
	r := &read{session: s, id: f.ID, mode: q.Mode, after: q.After, credit: int(min(q.Credit, 1<<30))}
	if err := s.charge(r, g, q.Log); err != nil {
		return g, err
	}
	s.keeper.follow(r, q.Log)
	if r.mode == logs.Watch && s.keeper.Clustered { // an announcement may be on its way
		r.tail.snapshotDoubts.Add(1)
	}
	s.mu.Lock()
	s.reads[r.id] = r
	s.mu.Unlock()
	s.schedule(r)
	return g, nil
}

// admitRead checks a new read, and records it if it is a use of the group.
func (s *Session) admitRead(g *group, q *logs.Read) error {
	if q.Mode == logs.Invitation {
		return s.mayReadInvitation(g)
	}
	var err error
	if _, mayWrite := s.conn.Permissions(); mayWrite && q.Mode == logs.Check {
		_, err = s.use(g) // a writer marks the first entry of a log, so it has to know whether that is empty
	} else {
		err = s.mayRead(g, q.Log)
	}
	if err != nil {
		return err
	}
	if q.Log.IsLog() || q.After.ID != [16]byte{} { // otherwise the peer may only be looking at an invitation
		s.markUsed(g)
	}
	return nil
}

// mayRead consults the roster and the token.
func (s *Session) mayRead(g *group, id logs.ID) error {
	_, err := s.use(g)
	if read, _ := s.conn.Permissions(); !read && id.IsLog() {
		return errToken
	}
	return err
}

func (s *Session) check(frameID [16]byte, g *group, id logs.ID) error {
	n, _, err := s.keeper.store.Count(s.conn.Context(), addressOf(id))
	if err == nil {
		reply := s.lastReply(g, nil)
		if g.move() != nil {
			reply.Flags |= logs.Moved
		}
		if n == 0 {
			reply.Flags |= logs.CaughtUp
		}
		s.answer(frameID, reply, nil)
	}
	return err
}

// stop ends a read, which may be nil, and reports whether it was in progress.
func (s *Session) stop(r *read) bool {
	s.mu.Lock()
	active := r != nil && s.reads[r.id] == r
	if active {
		delete(s.reads, r.id)
		if r.state == queued {
			s.due.remove(r)
			s.waiting.remove(r)
		}
	}
	s.mu.Unlock()
	if active {
		s.keeper.unfollow(r)
		s.discharge(r)
	}
	return active
}

func (s *Session) stopAll() {
	s.mu.Lock()
	reads := slices.Collect(maps.Values(s.reads))
	s.mu.Unlock()
	for _, r := range reads {
		s.stop(r)
	}
}

func (s *Session) isActive(r *read) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reads[r.id] == r
}

// fetchRoster returns the reply to a read of a roster, or nil if that has to wait for memory.
func (r *read) fetchRoster(m *turnMemory) (*logs.Reply, error) {
	s, g := r.session, r.tail.group
	for ctx := s.conn.Context(); ; g.reload() {
		roster, err := g.admit(ctx, s.key)
		if err != nil {
			return nil, err
		}
		reply := &logs.Reply{Flags: logs.Last | logs.CaughtUp, Roster: roster.ID}
		if roster.move != nil {
			reply.Flags |= logs.Moved
		}
		if r.after.ID == roster.ID {
			return reply, nil
		}
		if err := m.beginLoad(); err != nil {
			return nil, err
		}
		e, err := r.rosterEntry(ctx, roster)
		if err != nil {
			return nil, err
		}
		if e.Seq == roster.seq {
			reply.Entries = []logs.Entry{e}
			if _, ok := m.fit(page{entries: reply.Entries}); !ok {
				return nil, nil
			}
			return reply, nil
		}
		if e.Seq < roster.seq { // it is gone or damaged; otherwise it has just been replaced
			g.roster.CompareAndSwap(roster, nil)
		}
	}
}

// rosterEntry returns the stored roster in the form that the read asks for, or the zero Entry if there is
// none. It may be another one than expected.
func (r *read) rosterEntry(ctx context.Context, expected *storedRoster) (logs.Entry, error) {
	if r.mode == logs.Part || r.mode == logs.Invitation {
		whole, err := r.tail.group.split(ctx, expected)
		if whole == nil {
			return logs.Entry{}, err
		}
		return whole.partFor(r), nil
	}
	e, err := r.tail.group.latest(ctx, r.tail.log)
	if e == nil {
		return logs.Entry{}, err
	}
	return logs.Entry{Seq: e.Seq, Frame: e.Data}, nil
}

// replyWith takes the result of loading a page, and returns the part that can be sent, with its reply. The reply
// is nil after an error, and if the page has to wait for memory.
func (r *read) replyWith(m *turnMemory, p page, loadErr error) (page, *logs.Reply, error) {
	s, g := r.session, r.tail.group
	p, fits := m.fit(p)
	m.endLoad()
	if refusal := s.mayRead(g, r.tail.log); refusal != nil {
		return page{}, nil, refusal
	} else if loadErr != nil || !fits {
		return page{}, nil, loadErr
	}
	if err := s.recharge(r); err != nil {
		return page{}, nil, err
	}
	reply := &logs.Reply{Roster: g.rosterFor(s.key), Entries: p.entries}
	if reply.Roster == [16]byte{} {
		return page{}, nil, errNotMember
	}
	r.roster = reply.Roster
	if p.atEnd {
		reply.Flags = logs.CaughtUp
	}
	return p, reply, nil
}

// nextPage returns the next reply to a read of a log, or nil if there is nothing to say or no memory for it.
func (r *read) nextPage(m *turnMemory) (*logs.Reply, error) {
	s, t, ctx := r.session, r.tail, r.session.conn.Context()
	if reply, err := r.snapshotChange(m); reply != nil || err != nil {
		return reply, err
	}
	var p page
	var err error
	cached, wakes := false, t.wakes.Load()
	move := r.moveToReport()
	if r.live && move == nil { // the tail may still lack the last entries before a move
		p, cached = t.pageAfter(r.after, r.credit)
	}
	if !cached {
		err = m.beginLoad()
	}
	if !cached && err == nil {
		p, err = t.load(ctx, r.after, r.credit)
	}
	p, reply, err := r.replyWith(m, p, err)
	if reply == nil {
		return nil, err
	}
	isStart := r.after == logs.Anchor{} && !r.live
	r.after, r.credit, r.live = p.next, r.credit-p.bytes, r.live || p.atEnd
	if r.mode == logs.Watch && p.isSnapshot() {
		r.snapshot = snapshotHash(p.entries[0].Frame)
	}
	if p.atEnd && !cached {
		t.place(p.next, wakes)
	}
	if p.atEnd && r.isAskedForSnapshot(m, cached) {
		reply.Flags |= logs.SnapshotWanted
	}
	if p.atEnd && move != nil {
		reply.Flags |= logs.Moved
		r.move = move
	}
	if r.credit <= 0 {
		reply.Flags |= logs.Last
	} else if len(p.entries) > 0 && (!p.atEnd || cached) { // a paused tail waits for that turn
		s.schedule(r)
	}
	if len(p.entries) == 0 && (reply.Flags == 0 || reply.Flags == logs.CaughtUp && r.reported) {
		return nil, nil
	}
	r.reported = p.atEnd
	if isStart {
		reply.Flags |= t.group.outlivedFlag(t.log)
	}
	return reply, nil
}
