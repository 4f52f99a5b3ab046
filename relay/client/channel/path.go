package channel

import (
	"context"
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/relay/client/channel/internal/routing"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
)

// Direct is the type of [Options].Direct. Package direct makes its values.
type Direct = routing.Plugin

// A Path says which way the messages of a channel take.
type Path struct {
	// Direct is false while they go through the relay.
	Direct bool

	// Remote is the peer's address, if Direct is true.
	Remote netip.AddrPort

	// Err says why the last attempt at a direct path failed, or why the last one ended. It is nil if Direct
	// is true, and before the first attempt has ended.
	Err error
}

// String describes p for a log or a status line.
func (p Path) String() string {
	switch {
	case p.Direct:
		return "direct to " + p.Remote.String()
	case p.Err != nil:
		return "through the relay (" + p.Err.Error() + ")"
	}
	return "through the relay"
}

// Path returns the way that c takes now or, once it has ended, took last.
func (c *Channel) Path() Path {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.way.Path
}

// A way is a Path together with what serves it.
type way struct {
	Path
	link *directLink // nil for the relay
}

// A directLink is a direct path while it is in use.
type directLink struct {
	writer  *writer
	end     context.CancelCauseFunc
	started time.Time
}

// A turn is a channel's place in the queue of one writer. It is guarded by the channel's lock.
type turn struct {
	channel *Channel
	writer  *writer
	queued  bool
	first   bool // the next record is the first after a switch
}

func (t *turn) next(buf []byte, conn *endpoint.Conn) []byte {
	c, competing := t.channel, conn.LetterBytes()
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.queued = false; t != c.turn {
		return nil // the channel has moved
	}
	c.stream.SetCompeting(competing)
	limit := max(min(conn.MaxPayload, c.recordLimit), minRecordLimit)
	if t.first { // a small one measures the round trip without queues
		limit, t.first = minRecordLimit, false
	}
	payload := c.stream.Next(time.Now(), buf, limit)
	c.update()
	return payload
}

// followRoute makes the channel take the way of its route. The caller holds the lock.
func (c *Channel) followRoute() {
	before := c.way.link
	if c.way = c.route.current(); c.way.link == before {
		return
	}
	c.turn, c.peerMoved = &c.relayTurn, false
	if c.way.link != nil {
		c.turn = &turn{channel: c, writer: c.way.link.writer}
	}
	c.turn.first = true
	c.stream.Switch()
}

// receiveRecord handles a RECORD that came over link, or through the relay if that is nil. The caller holds
// the lock.
func (c *Channel) receiveRecord(payload []byte, link *directLink) {
	now, before := time.Now(), c.stream.Acknowledged()
	if c.stream.Receive(now, payload) != nil {
		return
	}
	c.bounced, c.query = false, nil
	c.remote.hear(now)
	if c.route != nil {
		c.route.hear(len(payload), c.stream.Acknowledged()-before)
	}
	switch {
	case c.way.link == nil || c.stream.End() != nil: // ABORT takes both ways
	case link == c.way.link:
		c.peerMoved = true
	case link == nil && c.peerMoved:
		c.way.link.end(routing.ErrPeerLeft)
	}
	c.changed()
}
