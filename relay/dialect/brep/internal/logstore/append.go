package logstore

import (
	"bytes"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/internal/putretry"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

// A session is not read while too many of its own appends, or of all, wait for their commit. Each counts
// its size and appendOverhead, so these are at most 512 and 8,192 appends.
const (
	appendOverhead     = 4 << 10
	sessionAppendBytes = 2 << 20
	serverAppendBytes  = 32 << 20
)

// An appender confirms appends, and passes their entries to the tails. The store's callbacks must not block, so it does
// that on a goroutine of its own, with one write for each connection that a commit concerns.
type appender struct {
	pending membership.Window

	mu       sync.Mutex
	finished []*pendingAppend
	running  bool
}

type pendingAppend struct {
	session *Session
	group   *group
	id      [16]byte
	log     logs.ID
	frame   []byte // a copy for the log's tail, or nil
	cost    int    // cost is what the append takes from the session's and the server's windows.
	result  inbox.Result
	notify  func(seq uint64, members iter.Seq[[32]byte]) // may be nil

	isDeletion bool // a move does not prevent it
}

// append starts to store an entry. Unless it returns an error, the reply follows after the commit.
func (s *Session) append(f *frame.Brep, encoded []byte) (*group, error) {
	k := s.keeper
	if err := s.appending.WaitBelow(s.conn, sessionAppendBytes); err != nil {
		return nil, err
	}
	h, g, err := s.admitEntry(f, len(encoded))
	if err != nil {
		return g, err
	}
	if m := g.move(); m != nil {
		return g, s.confirmRepeat(g, m, h.Log, f.ID)
	}
	if err := s.checkSize(len(encoded)); err != nil {
		return g, err
	}
	e := newEntry(h.Log, s.key, withFlags(encoded, 0), time.Now().Add(k.TTL))
	e.ID = f.ID
	p := &pendingAppend{session: s, group: g, id: f.ID, log: h.Log, cost: len(encoded) + appendOverhead}
	// In a cluster, the tail reads the store, since it has to check the roster there anyway.
	if !k.Clustered && len(e.Data) <= sendq.SmallPageBytes && k.tailOf(h.Log) != nil {
		p.frame = bytes.Clone(e.Data)
		p.cost += len(p.frame)
	}
	if f.Flags&logs.FlagQuiet == 0 {
		p.notify = k.Appending(h.Log, s.key, f.ID, g.holdsDeviceLogs())
	}
	quota := k.quotaOf(h.Log)
	priority := exemptIf(k.isAnchor(&h, len(encoded)))
	if k.space.Take(h.Log, len(encoded)) {
		if err = p.begin(); err == nil {
			k.puts.Put(k.Context, k.Inbox, e, quota, func(r inbox.Result) { k.appends.finish(p, r) })
		}
		return g, err
	}
	// The log is measured next, which must include the session's earlier appends.
	if err := s.appending.WaitBelow(s.conn, 1); err != nil {
		return g, err
	}
	if err := s.failed.check(h.Log, f.Flags); err != nil {
		return g, err
	}
	w := logspace.Write{Log: h.Log, Entries: 1, Bytes: int64(len(encoded)), Priority: priority}
	put := func(q inbox.Quota) inbox.Result {
		done := make(chan inbox.Result, 1)
		k.puts.Put(k.Context, k.Inbox, e, q, func(r inbox.Result) { done <- r })
		return <-done
	}
	return g, s.admit(w, func(short error) error { return p.storeWithin(short, quota, put) })
}

// checkSize refuses an entry that is larger than a whole log may be.
func (s *Session) checkSize(size int) error {
	if int64(size) > s.keeper.Bytes {
		s.conn.Limited("LogBytes")
		return errTooLarge
	}
	return nil
}

func (k *keeper) quotaOf(id logs.ID) inbox.Quota {
	return inbox.Quota{Messages: k.Entries, Bytes: k.Bytes, DropOldest: id.Kind() == logs.KindFeed}
}

// begin waits for room and registers an append, for which appender.finish must then be called.
func (p *pendingAppend) begin() error {
	k := p.session.keeper
	if err := k.appends.pending.AcquireBelow(p.session.conn, serverAppendBytes, p.cost); err != nil {
		return err
	}
	if !k.Tasks.Begin() {
		k.appends.pending.Release(p.cost)
		return relay.ErrServerClosed
	}
	p.session.appending.Acquire(p.cost)
	k.acquire(p.group.address) // a group that has left the cache would miss a move
	p.group.committing.Add(1)
	return nil
}

// storeWithin calls put to store the entry. If short is not nil, there is no room, and a new entry is refused. put
// must wait for the commit.
func (p *pendingAppend) storeWithin(short error, quota inbox.Quota, put func(inbox.Quota) inbox.Result) error {
	if err := p.begin(); err != nil {
		return err
	}
	s, k := p.session, p.session.keeper
	if short != nil {
		quota = inbox.Quota{Bytes: 1} // no entry fits, but one that is stored already is still confirmed
	}
	r := put(quota)
	if short != nil && errors.Is(r.Err, inbox.ErrInboxFull) {
		r.Err = s.refuse(short)
		if p.log.Kind() == logs.KindDocument {
			k.askForRoom(p.log)
		}
	}
	k.appends.finish(p, r)
	return nil
}

func (a *appender) finish(p *pendingAppend, r inbox.Result) {
	p.result = r
	if putretry.IsFailure(r.Err) && !errors.As(r.Err, new(*relay.Refusal)) {
		p.session.failed.add(p.log)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.finished = append(a.finished, p); !a.running {
		a.running = true
		p.session.keeper.Tasks.Go(a.run)
	}
}

func (a *appender) take() (batch []*pendingAppend) {
	a.mu.Lock()
	defer a.mu.Unlock()
	batch, a.finished = a.finished, nil
	a.running = len(batch) > 0
	return batch
}

func (a *appender) run() {
	for batch := a.take(); len(batch) > 0; batch = a.take() {
		refuseOvertaken(batch)
		confirmAndDeliver(batch)
		for _, p := range batch {
			if p.notify != nil && p.isNew() {
				p.notify(p.result.Seq, p.group.members)
			}
			p.group.committing.Add(-1)
			p.session.keeper.release(p.group)
			p.session.appending.Release(p.cost)
			a.pending.Release(p.cost)
			p.session.keeper.Tasks.End()
		}
	}
}

func confirmAndDeliver(batch []*pendingAppend) {
	var f sendq.Flusher
	f.Hold()
	defer f.Release()
	extended := make(map[*tail]struct{})
	changed := make(map[logs.ID]*Session) // the logs whose tails have to read the store
	for _, p := range batch {
		s := p.session
		if p.isNew() {
			s.keeper.Appended.Add(1)
			if t := p.extendTail(); t != nil {
				extended[t] = struct{}{}
			} else {
				changed[p.log] = s
			}
		} else if p.result.Repeat { // the put that stored it may have reported a failure
			changed[p.log] = s
		}
		s.answer(p.id, s.lastReply(p.group, p.result.Err), &f)
		if f.Urgent() {
			f.Release()
			f.Hold()
		}
	}
	for t := range extended {
		t.deliverSoon(&f)
	}
	for log, s := range changed {
		s.conn.Announce(addressOf(log))
	}
}

// isNew reports whether the entry has been stored, and was not there before.
func (p *pendingAppend) isNew() bool { return p.result.Err == nil && !p.result.Repeat }

// extendTail adds a new entry to the tail of its log, and returns that. It returns nil if it cannot.
func (p *pendingAppend) extendTail() *tail {
	if p.frame == nil {
		return nil
	}
	t := p.session.keeper.tailOf(p.log)
	if t == nil || !t.extend(logs.Entry{Seq: p.result.Seq, Frame: p.frame}, p.result.Previous) {
		return nil
	}
	return t
}
