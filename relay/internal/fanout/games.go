package fanout

import (
	"container/list"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/relay/msg"
)

// Games pairs members that wait for the same game. It is safe for concurrent use, and its zero
// value is empty.
type Games struct {
	mu     sync.Mutex
	queues map[msg.Address]*list.List // of *Member, longest-waiting first; never empty
}

// Match pairs m with the longest-waiting member that has another address, or else queues it. The
// results are reported as notices.
func (g *Games) Match(m *Member, game msg.Address) error {
	opponent, err := g.pairOrQueue(m, game)
	if opponent != nil {
		opponent.Conn.Notify(msg.Notice{Kind: msg.NoticeMatched, Name: game, Peer: m.Conn.Address()}, m.Flusher)
	}
	return err
}

// pairOrQueue notifies m under the lock, since an opponent may arrive as soon as that is released.
func (g *Games) pairOrQueue(m *Member, game msg.Address) (opponent *Member, err error) {
	if m.Flusher.Hold() {
		defer m.Flusher.Release()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if m.games[game] == nil {
		if opponent, address := g.findOpponent(m, game); opponent != nil {
			g.remove(opponent, game)
			m.Conn.Notify(msg.Notice{Kind: msg.NoticeMatched, Name: game, Peer: address, Asked: true}, m.Flusher)
			return opponent, nil
		}
		if reached(len(m.games), m.Limits.Matches) {
			return nil, m.exceeded("Matches", nil)
		}
		g.add(m, game)
	}
	m.Conn.Notify(msg.Notice{Kind: msg.NoticeWaiting, Name: game, Asked: true}, m.Flusher)
	return nil, nil
}

func (g *Games) findOpponent(m *Member, game msg.Address) (*Member, msg.Address) {
	if q := g.queues[game]; q != nil {
		for e := q.Front(); e != nil; e = e.Next() {
			other := e.Value.(*Member)
			if a := other.Conn.Address(); other.Conn.Context().Err() == nil && a != (msg.Address{}) && a != m.Conn.Address() {
				return other, a
			}
		}
	}
	return nil, msg.Address{}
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
	m.games[game] = q.PushBack(m)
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
