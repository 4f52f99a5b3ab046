package logstore

import (
	"sync"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

// A session is not read while too many of its own appends, or of all, wait for their commit. Each counts
// its size and appendOverhead, so these are at most 512 and 8,192 appends.
const (
	appendOverhead     = 4 << 10
	sessionAppendBytes = 2 << 20
	serverAppendBytes  = 32 << 20
)

// An appender confirms appends. The store's callbacks must not block, so it does that on a goroutine of its
// own, with one write for each connection and one announcement for each log that a commit has touched.
type appender struct {
	pending membership.Window

	mu       sync.Mutex
	finished []*pendingAppend
	running  bool
}

type pendingAppend struct {
	session  *Session
	group    *group
	id       [16]byte
	cost     int // in the windows
	reserved reservation
	result   inbox.Result
}

// append starts to store an entry. Unless it returns an error, the reply follows after the commit.
func (s *Session) append(f *frame.Brep, encoded []byte) (*group, error) {
	k := s.keeper
	if err := s.appending.WaitBelow(s.conn, sessionAppendBytes); err != nil {
		return nil, err
	}
	if err := k.appends.pending.WaitBelow(s.conn, serverAppendBytes); err != nil {
		return nil, err
	}
	h, g, err := s.admitEntry(f, len(encoded))
	if err != nil {
		return g, err
	}
	if int64(len(encoded)) > k.Bytes {
		s.conn.Limited("LogBytes")
		return g, errTooLarge
	}
	e := newEntry(h.Log, s.key, encoded, time.Now().Add(k.TTL))
	e.ID = f.ID
	p := &pendingAppend{session: s, group: g, id: f.ID, cost: len(encoded) + appendOverhead}
	if p.reserved, err = k.space.reserve(s.conn, e.To, amount{1, int64(len(encoded))}, k.isAnchor(&h, len(encoded))); err != nil {
		return g, err
	}
	if !k.Tasks.Begin() {
		k.space.settle(p.reserved, false)
		return g, relay.ErrServerClosed
	}
	s.appending.Acquire(p.cost)
	k.appends.pending.Acquire(p.cost)
	quota := inbox.Quota{Messages: k.Entries, Bytes: k.Bytes, DropOldest: h.Log.Kind() == logs.KindFeed}
	k.store.Put(k.Context, e, quota, func(r inbox.Result) { k.appends.finish(p, r) })
	return g, nil
}

func (a *appender) finish(p *pendingAppend, r inbox.Result) {
	p.result = r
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
	var f sendq.Flusher
	changed := make(map[inbox.Address]*Session)
	for batch := a.take(); len(batch) > 0; batch = a.take() {
		f.Hold()
		for _, p := range batch {
			s, stored := p.session, p.result.Err == nil && !p.result.Repeat
			s.keeper.space.settle(p.reserved, stored)
			if stored {
				s.keeper.Appended.Add(1)
				changed[p.reserved.address] = s
			}
			s.answer(p.id, s.lastReply(p.group, p.result.Err), &f)
			if f.Urgent() {
				f.Release()
				f.Hold()
			}
		}
		for address, s := range changed {
			s.conn.Announce(address)
		}
		clear(changed)
		f.Release()
		for _, p := range batch {
			p.session.appending.Release(p.cost)
			a.pending.Release(p.cost)
			p.session.keeper.Tasks.End()
		}
	}
}
