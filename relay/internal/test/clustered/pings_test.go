package clustered

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// A chessPlayer is a session that can be pinged, and has asked for a game of chess.
type chessPlayer struct {
	*peer
	pings chan struct{}
}

func (n *node) chessPlayer(name, wantAnswer string) *chessPlayer {
	p := &chessPlayer{n.login(name), make(chan struct{}, 1)}
	p.must(func(port *relay.Port) error {
		_, conn := host.Of(port)
		conn.PingBeforeMatches(func() { p.pings <- struct{}{} })
		return port.Match(address("chess"))
	})
	p.expect(wantAnswer)
	return p
}

func (p *chessPlayer) answerPing() {
	<-p.pings
	p.do(func(port *relay.Port) {
		_, conn := host.Of(port)
		conn.AnsweredMatchPing()
	})
}

const waiting = "waiting for chess"

func TestSilentPlayerIsNotMatched(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		alice, bob, carol := a.chessPlayer("alice", waiting), b.chessPlayer("bob", waiting), c.chessPlayer("carol", waiting)
		bob.answerPing()
		bob.expect("chess with carol")
		carol.expect("chess with bob")

		// Dave answers first, and finds only Alice, who is ahead of him and still silent.
		dave := b.chessPlayer("dave", waiting)
		c.chessPlayer("erin", waiting).do(func(p *relay.Port) { p.CancelMatch(address("chess")) })
		dave.answerPing()
		alice.answerPing()
		alice.expect("chess with dave")
		dave.expect("chess with alice")
	})
}

func TestLateAnswerPingsTheOpponent(t *testing.T) {
	inMemory(t, func(r *rig) {
		alice, bob := r.node().chessPlayer("alice", waiting), r.node().chessPlayer("bob", waiting)
		time.Sleep(time.Minute)
		alice.answerPing()
		bob.answerPing()
		alice.expect("chess with bob")
		bob.expect("chess with alice")
	})
}

func TestPlayerWithoutPingsIsMatchedAtOnce(t *testing.T) {
	everywhere(t, func(r *rig) {
		alice := r.node().login("alice")
		require.NoError(r, alice.match("chess"))
		alice.expect(waiting)
		r.node().chessPlayer("bob", "chess with alice")
		alice.expect("chess with bob")
	})
}
