package relay

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// A Follower receives notices about messages whose sender has no session. A dialect
// registers one with [Port.Shared], using the sender's [Realm] as the key. Follow may be
// called from any goroutine and must not block.
type Follower interface {
	Follow(sender Address, n Notice)
}

// A Screener filters messages from other relays. If Screens returns true, the message is
// refused with CodeDenied. A dialect registers one with [Port.Shared], using the recipient's
// [Realm] as the key. Screens is called concurrently and must not block.
type Screener interface {
	Screens(to, from Address) bool
}

// screens says whether nobody is to get m.
func (s *Server) screens(m *Message) bool {
	shared, _ := s.shared.Load(m.To.Realm)
	c, ok := shared.(Screener)
	return ok && c.Screens(m.To, m.From)
}

// tell notifies the sessions of a or, if there are none, the realm's Follower. A Forwarder that
// reaches secondary sessions is always notified, since the sender may be one at another relay.
// Replies are flushed with the batch of by.
func (s *Server) tell(a Address, by origin, n Notice) {
	var p *Port
	var others []*Port
	if st := s.router.find(a); st != nil {
		st.mu.Lock()
		p, others = st.port, slices.Concat(st.others, st.secondaries)
		st.mu.Unlock()
	}
	if _, always := s.Mesh.(replyForwarder); always || s.Mesh != nil && p == nil {
		s.Mesh.Follow(a, n)
	}
	if p != nil {
		p.notifyBy(by, n)
	} else if len(others) == 0 {
		shared, _ := s.shared.Load(a.Realm)
		if f, ok := shared.(Follower); ok {
			f.Follow(a, n)
		}
	}
	for _, q := range others {
		q.notifyBy(by, n)
	}
}

// tellSenders tells the senders of entries what became of them.
func (s *Server) tellSenders(entries []*inbox.Entry, what NoticeKind) {
	if len(entries) == 0 {
		return
	}
	var by outsider
	by.openBatch()
	defer by.closeBatch()
	for _, e := range entries {
		n := Notice{Kind: what, Peer: e.To, ID: e.ID, Flags: e.Flags}
		if what == NoticeDropped { // entries are evicted only to make room
			n.Code = CodeInboxFull
		}
		s.tell(e.From, &by, n)
	}
}

// watchUnacked has storeUnacked look at the window in time.
func (p *Port) watchUnacked() {
	if p.s.Inbox == nil {
		return
	}
	p.out.mu.Lock()
	defer p.out.mu.Unlock()
	if p.ending.Load() {
		return
	}
	if p.unacked == nil {
		p.unacked = time.AfterFunc(p.s.limits.AckTimeout, p.storeUnacked)
	} else {
		p.unacked.Reset(p.s.limits.AckTimeout)
	}
}

func (p *Port) unwatch() {
	p.out.mu.Lock()
	defer p.out.mu.Unlock()
	if p.unacked != nil {
		p.unacked.Stop()
	}
}

// storeUnacked stores copies of what the session was sent and has not
// acknowledged for too long: until it does, or ends, they are the same message.
func (p *Port) storeUnacked() {
	s := p.s
	p.loop.Lock()
	st := p.seat
	p.loop.Unlock()
	if st == nil || s.add() != nil {
		return
	}
	defer s.wg.Done()
	st.order.Lock()
	defer st.order.Unlock()
	st.mu.Lock()
	if st.port != p {
		st.mu.Unlock()
		return
	}
	var left []leftover
	next := time.Now()
	if !st.backlog { // else copies would come behind what is unread in the inbox
		left, next = p.out.copyUnacked(next.Add(-s.limits.AckTimeout))
	}
	st.puts += len(left)
	if len(left) > 0 && st.pump == nil {
		s.startPump(st, new(backlog)) // to delete what is acknowledged after all
	}
	st.mu.Unlock()
	s.putBack(st, p, left)
	if next.IsZero() {
		return
	}
	p.out.mu.Lock()
	defer p.out.mu.Unlock()
	if !p.ending.Load() {
		p.unacked.Reset(time.Until(next.Add(s.limits.AckTimeout)))
	}
}
