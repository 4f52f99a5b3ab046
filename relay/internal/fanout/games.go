package fanout

import (
	"container/list"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/relay/msg"
)

// Games pairs members that wait for the same game. It is safe for concurrent use, and its zero
// value is empty.
type Games struct {
	mu     sync.Mutex
	queues map[msg.Address]*list.List // Each list holds *waiter values, and is never empty.
}

// A waiter is a member in the queue for a game. It is guarded by Games.mu.
type waiter struct {
	member *Member
	heard  time.Time // see Player
	pinged bool      // it was pinged, and has not answered yet
}

func (w *waiter) player() Player {
	if w.member.Conn.Context().Err() != nil {
		return Player{}
	}
	return Player{Address: w.member.Conn.Address(), Heard: w.heard}
}

// Match pairs m with a member that has another address, or else queues it; see [Player.CanPair]. The
// results are reported as notices.
func (g *Games) Match(m *Member, game msg.Address) error {
	if m.Flusher.Hold() {
		defer m.Flusher.Release()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if m.games[game] == nil {
		if g.pair(m, game) {
			return nil
		}
		if reached(len(m.games), m.Limits.Matches) {
			return m.exceeded("Matches", nil)
		}
		g.wait(m, game)
	}
	m.Conn.Notify(msg.Notice{Kind: msg.NoticeWaiting, Name: game, Asked: true}, m.Flusher)
	return nil
}

// Answered reports that the peer has answered a call of m.Ping.
func (g *Games) Answered(m *Member) {
	if m.Flusher.Hold() {
		defer m.Flusher.Release()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, game := range slices.Collect(maps.Keys(m.games)) {
		if m.games[game].Value.(*waiter).pinged && !g.pair(m, game) {
			g.remove(m, game)
			g.wait(m, game)
		}
	}
}

// pair looks for an opponent for m, and reports whether it has found one. If so, it has notified both members. The
// caller holds mu.
func (g *Games) pair(m *Member, game msg.Address) bool {
	own, self, now := m.games[game], m.Conn.Address(), time.Now()
	isBehind := false
	for e := g.front(game); e != nil; e = e.Next() {
		w := e.Value.(*waiter)
		if e == own {
			isBehind = true
		} else if p := w.player(); p.CanPair(self, isBehind, now) {
			g.remove(m, game)
			g.remove(w.member, game)
			m.Conn.Notify(msg.Notice{Kind: msg.NoticeMatched, Name: game, Peer: p.Address, Asked: own == nil}, m.Flusher)
			w.member.Conn.Notify(msg.Notice{Kind: msg.NoticeMatched, Name: game, Peer: self}, m.Flusher)
			return true
		}
	}
	return false
}

// wait pings the opponents of m, and puts m at the end of the queue. The caller holds mu.
func (g *Games) wait(m *Member, game msg.Address) {
	self := m.Conn.Address()
	for e := g.front(game); e != nil; e = e.Next() {
		if w := e.Value.(*waiter); !w.pinged && !w.heard.IsZero() && w.player().IsOpponentOf(self) {
			w.pinged = true
			w.member.Ping(m.Flusher)
		}
	}
	g.add(m, game)
}

func (g *Games) front(game msg.Address) *list.Element {
	if q := g.queues[game]; q != nil {
		return q.Front()
	}
	return nil
}

// Cancel removes m from the queue for a game, if it is there.
func (g *Games) Cancel(m *Member, game msg.Address) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.remove(m, game)
}

// CancelAll removes m from all queues.
func (g *Games) CancelAll(m *Member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for game := range m.games {
		g.remove(m, game)
	}
}

// Len returns the number of games for which somebody waits.
func (g *Games) Len() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.queues)
}

func (g *Games) add(m *Member, game msg.Address) {
	game.Name = strings.Clone(game.Name) // it may point into a read buffer
	q := g.queues[game]
	if q == nil {
		q = list.New()
		if g.queues == nil {
			g.queues = make(map[msg.Address]*list.List)
		}
		g.queues[game] = q
	}
	if m.games == nil {
		m.games = make(map[msg.Address]*list.Element)
	}
	w := &waiter{member: m}
	if m.Ping != nil {
		w.heard = time.Now()
	}
	m.games[game] = q.PushBack(w)
}

func (g *Games) remove(m *Member, game msg.Address) {
	e := m.games[game]
	if e == nil {
		return
	}
	delete(m.games, game)
	q := g.queues[game]
	if q.Remove(e); q.Len() == 0 {
		delete(g.queues, game)
	}
}
