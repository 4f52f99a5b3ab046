package brep

import (
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// matchPing is the payload of the PING that precedes a match (spec native.md, "Matches"). It cannot be confused with the payload
// of another PING: read as a number, it is larger than any position that the type life sends, and its bit pushPing is clear.
const matchPing = "matching"

func (c *peerConn) pingForMatch() { c.reply(frame.TypePing, 0, []byte(matchPing)) }

// confirmMatch handles the payload of a PONG, which may answer the PING before a match.
func (c *peerConn) confirmMatch(payload []byte) {
	if string(payload) == matchPing {
		_, conn := host.Of(c.port)
		conn.AnsweredMatchPing()
	}
}
