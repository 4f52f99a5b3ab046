package clustered

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Games does the work of fanout.Games across nodes. A game's set has a row for each waiting session,
// with its address. Whoever takes a row out tells its node in the same transaction.
type Games struct {
	*env

	mu      sync.Mutex // held during notices, which keeps them in order
	players map[uint64]*player
}

// A player is a local session that is in the queue for a game, or is about to be.
type player struct {
	session  *Session
	game     msg.Address
	id       uint64       // of its row
	told     bool         // it has had its NoticeWaiting
	opponent *msg.Address // if it was matched before that
}

func newGames(e *env) *Games {
	gs := &Games{env: e, players: make(map[uint64]*player)}
	e.bus.Handle(membership.KindMatched, gs.matched)
	return gs
}

func gameSet(game msg.Address) cluster.Set { return cluster.Set{Kind: membership.SetGame, Name: game} }

// Match is fanout.Games.Match for all nodes.
func (gs *Games) Match(s *Session, game msg.Address) error {
	if f := s.Member.Flusher; f.Hold() {
		defer f.Release()
	}
	p, mayWait := gs.enter(s, owned(game))
	if p == nil {
		return nil
	}
	self, opponent := s.Member.Conn.Address(), (*msg.Address)(nil)
	err := gs.sets.Update(gameSet(p.game), func(rows []cluster.Row, _ time.Time) cluster.Change {
		for _, row := range rows {
			if a := membership.NewDecoder(row.Value).Address(); a != self && a != (msg.Address{}) {
				opponent = &a
				body := membership.Body{}.Uint(uint64(row.Node)).Uint(row.ID).Address(self)
				return cluster.Change{Delete: []cluster.Row{row}, Event: membership.Record{Kind: membership.KindMatched, Body: body}.Payload()}
			}
		}
		if !mayWait {
			return cluster.Change{}
		}
		return cluster.Change{Put: []cluster.Row{{Node: gs.self, ID: p.id, Value: membership.Body{}.Address(self)}}}
	})

	gs.mu.Lock()
	defer gs.mu.Unlock()
	switch {
	case err != nil:
	case opponent != nil:
		p.notify(msg.Notice{Kind: msg.NoticeMatched, Peer: *opponent, Asked: true}, s.Member.Flusher)
	case !mayWait:
		s.Member.Conn.Limited("Matches")
		err = &msg.Refusal{Code: msg.CodeQuota}
	default:
		p.notify(msg.Notice{Kind: msg.NoticeWaiting, Asked: true}, s.Member.Flusher)
		if p.told = true; p.opponent == nil {
			return nil
		}
		p.notify(msg.Notice{Kind: msg.NoticeMatched, Peer: *p.opponent}, s.Member.Flusher)
	}
	gs.forget(p)
	return err
}

// enter registers a player. If s is waiting for the game already, it tells s so and returns nil.
func (gs *Games) enter(s *Session, game msg.Address) (p *player, mayWait bool) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if p := s.games[game]; p != nil {
		p.notify(msg.Notice{Kind: msg.NoticeWaiting, Asked: true}, s.Member.Flusher)
		return nil, false
	}
	if s.games == nil {
		s.games = make(map[msg.Address]*player)
	}
	p = &player{session: s, game: game, id: gs.rowIDs.Add(1)}
	s.games[game], gs.players[p.id] = p, p
	limit := s.Member.Limits.Matches
	return p, limit <= 0 || len(s.games) <= limit
}

// forget undoes enter. The caller holds mu.
func (gs *Games) forget(p *player) {
	delete(p.session.games, p.game)
	delete(gs.players, p.id)
}

func (p *player) notify(n msg.Notice, f *sendq.Flusher) {
	n.Name = p.game
	p.session.Member.Conn.Notify(n, f)
}

func (gs *Games) matched(in *membership.Incoming) {
	node, id, opponent := cluster.NodeID(in.Uint()), in.Uint(), in.Address()
	gs.mu.Lock()
	defer gs.mu.Unlock()
	switch p := gs.players[id]; {
	case !in.OK() || node != gs.self || p == nil:
	case !p.told:
		p.opponent = &opponent
	default:
		p.notify(msg.Notice{Kind: msg.NoticeMatched, Peer: opponent}, in.Flusher)
		gs.forget(p)
	}
}

// Cancel removes s from the queue for a game. If it has been matched just before, it is told so
// before Cancel returns.
func (gs *Games) Cancel(s *Session, game msg.Address) {
	gs.mu.Lock()
	p := s.games[game]
	gs.mu.Unlock()
	if p == nil {
		return
	}
	own, waiting := cluster.Row{Node: gs.self, ID: p.id}, false
	err := gs.sets.Update(gameSet(p.game), func(rows []cluster.Row, _ time.Time) cluster.Change {
		waiting = slices.ContainsFunc(rows, func(row cluster.Row) bool { return row.Node == own.Node && row.ID == own.ID })
		return cluster.Change{Delete: []cluster.Row{own}}
	})
	if err == nil && !waiting {
		_ = gs.bus.Sync()
	}
	gs.mu.Lock()
	defer gs.mu.Unlock()
	gs.forget(p)
}

// CancelAll removes s from all queues.
func (gs *Games) CancelAll(s *Session) {
	gs.mu.Lock()
	games := slices.Collect(maps.Keys(s.games))
	gs.mu.Unlock()
	for _, game := range games {
		gs.Cancel(s, game)
	}
}
