package relay

import "github.com/sotto-relay/sotto/inbox"

// maxSkips is how many skipped messages are remembered for a session. Further ones may be
// delivered to it again.
const maxSkips = 1 << 14

type messageKey struct {
	from Address
	id   ID
}

// A skipSet records the messages that a session has skipped. It is guarded by the outbox's lock.
type skipSet struct {
	entries map[messageKey]*spilled // where each message is in the inbox
	resume  uint64                  // the session has had all entries before this one
}

// Skip takes a message out of the session's window without acknowledging it. The message stays
// in the inbox for the next session, or is put there. If there is no room for it, it is dropped
// and its sender gets a NoticeDropped. Skip is ignored if no such message awaits acknowledgement.
func (p *Port) Skip(from Address, id ID) {
	s, st := p.s, p.seat
	if st == nil {
		return
	}
	if p.openBatch() { // so that nothing is written under the seat's locks
		defer p.closeBatch()
	}
	st.order.Lock()
	defer st.order.Unlock()
	st.mu.Lock()
	if st.port != p {
		st.mu.Unlock()
		return
	}
	unstored, flush := p.out.skip(from, id)
	if len(unstored) > 0 && s.Inbox != nil {
		st.puts++
		if st.pump == nil {
			s.startPump(st, new(backlog)) // deletes the copy if it is acknowledged after all
		}
	}
	st.mu.Unlock()
	if s.Inbox != nil {
		s.putBack(st, p, unstored)
	} else if len(unstored) > 0 {
		s.count.queued.Add(-1)
		s.count.dropped[dropRefused].Add(1)
		s.tell(from, p, Notice{Kind: NoticeDropped, Code: CodeNotHere, Peer: st.addr, ID: id, Flags: unstored[0].flags})
	}
	if flush {
		p.flushLater(p)
	}
}

// deleteSkipped deletes a message that the session has skipped, and reports whether there was one.
func (p *Port) deleteSkipped(from Address, id ID) bool {
	seq, found := p.out.unskip(from, id)
	if seq != 0 {
		p.s.deleteDelivered(p.seat, seq)
	}
	return found
}

// skip releases a message from the window. It returns the message if the caller has to store it,
// and whether the caller has to flush.
func (o *outbox) skip(from Address, id ID) (unstored []leftover, flush bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	b, s := o.awaited(from, id, false)
	if s == nil || s.acked {
		return nil, false
	}
	s.skipped = true
	entry, live := s.copy, s.live()
	if entry != nil {
		entry.end(o, &entry.taken)
		s.copy = nil
	}
	switch {
	case s.seq != 0:
		o.entries--
		entry = &spilled{put: true, seq: s.seq}
	case live:
		entry = &spilled{taken: true, unordered: true}
		o.spills++
		o.copying++
		l := newLeftover(s, b.bytesOf(s))
		l.copy = entry
		unstored = append(unstored, l)
	}
	if o.skips == nil {
		o.skips = &skipSet{entries: make(map[messageKey]*spilled), resume: 1}
	}
	if len(o.skips.entries) < maxSkips {
		o.skips.entries[messageKey{s.from, id}] = entry
	}
	_, _, flush = o.release(b, s)
	return unstored, flush
}

// unskip forgets a skipped message, and returns its entry if the caller has to delete that.
func (o *outbox) unskip(from Address, id ID) (seq uint64, found bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.skips == nil {
		return 0, false
	}
	key := messageKey{from, id}
	entry := o.skips.entries[key]
	if entry == nil {
		return 0, false
	}
	delete(o.skips.entries, key)
	entry.written = true // if the put is still running, the pump deletes the entry afterwards
	return entry.seq, true
}

// hasSkipped reports whether the session has skipped an entry.
func (o *outbox) hasSkipped(e *inbox.Entry) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.skips == nil {
		return false
	}
	entry := o.skips.entries[messageKey{e.From, e.ID}]
	return entry != nil && (!entry.put || entry.seq == e.Seq)
}

// resumePoint records that the session has had all entries before next, and returns the entry at
// which a new pump starts. This saves reading the skipped entries again for every new one.
func (o *outbox) resumePoint(next uint64) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.skips == nil {
		return 1
	}
	o.skips.resume = max(o.skips.resume, next)
	return o.skips.resume
}
