package clustered

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/relay/internal/fanout"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Games does the work of fanout.Games across nodes. A game's set has a row for each waiting session, with the
// session's address and, if the session can be pinged, the time at which it was last heard. A node that removes a row
// notifies the row's node in the same transaction.
type Games struct {
	*env

	mu      sync.Mutex // held during notices, which keeps them in order
	players map[uint64]*player
	byGame  map[msg.Address][]*player
}

// A player is a local session that is in the queue for a game, or is about to be.
type player struct {
	session  *Session
	game     msg.Address
	id       uint64       // id is the ID of the player's row.
	told     bool         // it has had its NoticeWaiting
	opponent *msg.Address // opponent is set if the player was matched before it was told that it waits.
	pinged   bool         // it was pinged, and has not answered yet
}

func newGames(e *env) *Games {
	gs := &Games{env: e, players: make(map[uint64]*player), byGame: make(map[msg.Address][]*player)}
	e.bus.Handle(membership.KindMatched, gs.matched)
	e.bus.Handle(membership.KindPlayer, gs.pingOpponents)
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
	self := s.Member.Conn.Address()
	var opponent *msg.Address
	err := gs.sets.Update(gameSet(p.game), func(rows []cluster.Row, now time.Time) (change cluster.Change) {
		change, opponent = p.search(gs.self, self, rows, now)
		if opponent == nil && !mayWait {
			return cluster.Change{}
		}
		return change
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

// Answered is the cluster's counterpart of fanout.Games.Answered.
func (gs *Games) Answered(s *Session) {
	if f := s.Member.Flusher; f.Hold() {
		defer f.Release()
	}
	var pinged []*player
	gs.mu.Lock()
	for _, p := range s.games {
		if p.pinged {
			p.pinged = false
			pinged = append(pinged, p)
		}
	}
	gs.mu.Unlock()
	for _, p := range pinged {
		gs.searchAgain(p)
	}
}

func (gs *Games) searchAgain(p *player) {
	self := p.session.Member.Conn.Address()
	var opponent *msg.Address
	err := gs.sets.Update(gameSet(p.game), func(rows []cluster.Row, now time.Time) (change cluster.Change) {
		if p.indexIn(rows, gs.self) >= 0 { // otherwise it has just been matched
			change, opponent = p.search(gs.self, self, rows, now)
		}
		return change
	})
	if err != nil || opponent == nil { // an error ends the membership, and with it the session
		return
	}
	gs.mu.Lock()
	defer gs.mu.Unlock()
	p.notify(msg.Notice{Kind: msg.NoticeMatched, Peer: *opponent}, p.session.Member.Flusher)
	gs.forget(p)
}

// search returns the change that pairs p with an opponent or, if there is none, puts it at the end of the queue.
func (p *player) search(node cluster.NodeID, self msg.Address, rows []cluster.Row, now time.Time) (cluster.Change, *msg.Address) {
	var change cluster.Change
	own := p.indexIn(rows, node)
	if own >= 0 {
		change.Delete = append(change.Delete, rows[own])
	}
	for i, row := range rows {
		other := decodePlayer(row.Value)
		if i != own && other.CanPair(self, own >= 0 && i > own, now) {
			body := membership.Body{}.Uint(uint64(row.Node)).Uint(row.ID).Address(self)
			change.Delete = append(change.Delete, row)
			change.Event = membership.Record{Kind: membership.KindMatched, Body: body}.Payload()
			return change, &other.Address
		}
		if other.IsOpponentOf(self) && change.Event == nil {
			change.Event = membership.Record{Kind: membership.KindPlayer, Body: membership.Body{}.Address(p.game).Address(self)}.Payload()
		}
	}
	value := membership.Body{}.Address(self)
	if p.session.Member.Ping != nil {
		value = value.Uint(uint64(now.UnixMilli()))
	}
	change.Put = []cluster.Row{{Node: node, ID: p.id, Value: value}}
	return change, nil
}

func decodePlayer(value []byte) fanout.Player {
	d := membership.NewDecoder(value)
	p := fanout.Player{Address: d.Address()}
	if millis := d.Uint(); d.OK() {
		p.Heard = time.UnixMilli(int64(millis))
	}
	return p
}

// indexIn returns the index of the row of p, or -1.
func (p *player) indexIn(rows []cluster.Row, node cluster.NodeID) int {
	return slices.IndexFunc(rows, func(row cluster.Row) bool { return row.Node == node && row.ID == p.id })
}

// pingOpponents pings the local opponents of a session that has gone to the end of a queue.
func (gs *Games) pingOpponents(in *membership.Incoming) {
	game, address := in.Address(), in.Address()
	if !in.OK() {
		return
	}
	gs.mu.Lock()
	defer gs.mu.Unlock()
	for _, p := range gs.byGame[game] {
		m := p.session.Member
		if !p.pinged && m.Ping != nil && m.Conn.Address() != address {
			p.pinged = true
			m.Ping(in.Flusher)
		}
	}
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
	gs.byGame[game] = append(gs.byGame[game], p)
	limit := s.Member.Limits.Matches
	return p, limit <= 0 || len(s.games) <= limit
}

// forget undoes enter. The caller holds mu.
func (gs *Games) forget(p *player) {
	delete(p.session.games, p.game)
	delete(gs.players, p.id)
	gs.byGame[p.game] = slices.DeleteFunc(gs.byGame[p.game], func(other *player) bool { return other == p })
	if len(gs.byGame[p.game]) == 0 {
		delete(gs.byGame, p.game)
	}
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
		waiting = p.indexIn(rows, gs.self) >= 0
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
