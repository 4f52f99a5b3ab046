package channel

import (
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
)

// This file implements spec channel.md, "A listener that has restarted".

// The most GONE frames that a listener signs in a second.
const maxGone, maxGonePerPeer = 256, 128

// checkPeer sends PING and, if query is set, also QUERY.
func (c *Channel) checkPeer(query bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return
	}
	c.stream.Ping()
	c.update()
	if query {
		c.sendQuery()
	}
}

// sendQuery asks the current listener of the service about a channel that we have dialed.
func (c *Channel) sendQuery() {
	t := c.table
	if !t.dials || time.Since(c.queriedAt) < queryInterval {
		return
	}
	if c.query == nil {
		c.query = protocol.NewQuery(t.endpoints.Identity.Public(), t.endpoint, c.id.peer, c.service, c.id.id)
	}
	c.queriedAt = time.Now()
	t.writer.post(c.query.Payload())
}

// receiveGone ends the channel if its listener has lost it or has been succeeded. Another process that
// was already listening when ours was last heard is no successor: ours may only be reconnecting.
func (c *Channel) receiveGone(f frame.Channel, payload []byte) {
	if c.query == nil || c.err != nil {
		return
	}
	age, ok := c.query.Gone(payload)
	if !ok || f.From != c.remote.id.endpoint && age > c.remote.silence()+c.stream.RoundTrip() {
		return
	}
	c.remote.markReplaced()
	c.stream.Abort(protocol.Timeout)
	c.finish(ErrRestarted)
	c.changed()
}

// A goneLimit counts the GONE frames of the current second.
type goneLimit struct {
	since   time.Time
	total   int
	perPeer peerCounts
}

// answerQuery tells a dialer that its channel is unknown here, if it is.
func (l *Listener) answerQuery(w waitingOpen, limit *goneLimit) {
	if time.Since(limit.since) >= time.Second {
		*limit = goneLimit{since: time.Now(), perPeer: make(peerCounts)}
	}
	if limit.total >= maxGone || limit.perPeer[w.id.peer] >= maxGonePerPeer || l.acceptor.answerDuplicate(w.id, w.payload) {
		return
	}
	limit.total++
	limit.perPeer.add(w.id.peer, 1)
	t := l.acceptor.table
	t.writer.post(protocol.AnswerQuery(t.endpoints.Identity, t.endpoint, w.id.peer, l.addr.Service, w.payload, time.Since(l.started)))
}
