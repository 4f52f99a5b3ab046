package fanout

import (
	"time"

	"github.com/sotto-relay/sotto/relay/msg"
)

// signOfLife is how long a player is assumed to be still there after it has made a request or answered a ping.
const signOfLife = 10 * time.Second

// A Player is a place in the queue for a game. The queue is in the order in which its players were last heard.
type Player struct {
	Address msg.Address // zero if it cannot be paired
	Heard   time.Time   // zero if it cannot be pinged
}

// IsOpponentOf reports whether p may play against an address.
func (p Player) IsOpponentOf(a msg.Address) bool { return p.Address != a && p.Address != msg.Address{} }

// CanPair reports whether the player with the address a, who has just been heard, is paired with p at once. isBehind
// says that p is behind that player in the queue, which is never the case if that player is a newcomer.
//
// A player who finds nobody goes to the end of the queue, and its opponents are pinged. The first opponent to answer
// is then paired with it. Both players of a pair have thus been heard since the later of them arrived, and a silent
// player holds nobody up.
func (p Player) CanPair(a msg.Address, isBehind bool, now time.Time) bool {
	return p.IsOpponentOf(a) && (p.Heard.IsZero() || isBehind && now.Sub(p.Heard) <= signOfLife)
}
