package brep

import (
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// matchPing is the payload of the PING that precedes a match (spec native.md, "Matches"). As a number, it is
// above every position of a life, and lacks the bit pushPing.
const matchPing = "matching"

func (c *peerConn) pingForMatch() { c.reply(frame.TypePing, 0, []byte(matchPing)) }

// confirmMatch takes the payload of a PONG.
func (c *peerConn) confirmMatch(payload []byte) {
	if string(payload) == matchPing {
		_, conn := host.Of(c.port)
		conn.AnsweredMatchPing()
	}
}
