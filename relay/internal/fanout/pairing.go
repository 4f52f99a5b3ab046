package fanout

import (
	"time"

	"github.com/sotto-relay/sotto/relay/msg"
)

// signOfLife is how long a request or an answer to a ping shows that a player is still there.
const signOfLife = 10 * time.Second

// A Player is a place in the queue for a game. The queue is in the order in which its players were last heard.
type Player struct {
	Address msg.Address // zero if it cannot be paired
	Heard   time.Time   // zero if it cannot be pinged
}

// IsOpponentOf reports whether p may play against an address.
func (p Player) IsOpponentOf(a msg.Address) bool { return p.Address != a && p.Address != msg.Address{} }

// CanPair reports whether a player with an address, who has just been heard, is paired with p at once. isBehind
// says that p is behind it in the queue, which is never so for a newcomer.
//
// A player who finds nobody goes to the end of the queue, and its opponents are pinged. The first of
// them to answer then finds it. So both players have been heard since the later one has arrived, and a silent
// player holds nobody up.
func (p Player) CanPair(a msg.Address, isBehind bool, now time.Time) bool {
	return p.IsOpponentOf(a) && (p.Heard.IsZero() || isBehind && now.Sub(p.Heard) <= signOfLife)
}
