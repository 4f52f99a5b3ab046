package channel

import (
	"bytes"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
)

// A handshake has been answered with ACCEPT, and awaits the dialer's confirmation.
type handshake struct {
	listener     *Listener
	open, accept []byte
	stream       *protocol.Stream
	answered     time.Time
	expiry       *time.Timer // drops the keys even if nothing else happens
	caller       expectedCaller
}

// An acceptor keeps the unfinished handshakes of all listeners, and turns confirmed ones into
// channels. When it is full it drops the oldest, so replayed OPENs cannot lock out new dialers.
type acceptor struct {
	table   *table
	work    *drain.Work
	servers serverSet

	mu         sync.Mutex
	handshakes *ttlcache.Cache[channelID, *handshake]
	perPeer    peerCounts
}

func newAcceptor(t *table, work *drain.Work) *acceptor {
	a := &acceptor{table: t, work: work, perPeer: make(peerCounts)}
	a.servers.servers = make(map[*callServer]func())
	a.handshakes = ttlcache.New[channelID, *handshake](t.options.MaxChannels)
	a.handshakes.OnRemove = func(id channelID, h *handshake) {
		a.perPeer.add(id.peer, -1)
		h.expiry.Stop()
	}
	return a
}

// answerDuplicate reports whether id is in use. If open started that handshake, its ACCEPT is sent again.
func (a *acceptor) answerDuplicate(id channelID, open []byte) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	h, ok := a.handshakes.Get(id, time.Now())
	if ok && bytes.Equal(h.open, open) {
		a.table.writer.post(h.accept)
	}
	return ok || a.table.knows(id)
}

// full reports whether peer has too many handshakes, or there is no room for its channel.
func (a *acceptor) full(peer crypto.PublicKey) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.perPeer[peer] >= a.table.options.MaxChannelsPerPeer || a.table.checkRoom(peer) != nil
}

// accept answers an OPEN.
func (a *acceptor) accept(l *Listener, w waitingOpen, open *protocol.Open) {
	timeout := a.table.options.Timeout
	accept, stream, err := open.Accept(time.Now(), timeout)
	if err != nil {
		return // the dialer's key is invalid
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if a.handshakes.Has(w.id, now) || a.table.knows(w.id) {
		return // the peer has used the id for another service in the meantime
	}
	h := &handshake{listener: l, open: w.payload, accept: accept, stream: stream, answered: now, expiry: time.AfterFunc(timeout, a.sweep)}
	h.caller = expectCaller(a.work)
	a.handshakes.Put(w.id, h, now.Add(timeout))
	a.perPeer.add(w.id.peer, 1)
	a.table.writer.post(accept)
}

func (a *acceptor) sweep() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.handshakes.Sweep(time.Now())
}

// receive handles the frames for the endpoint of the listeners.
func (a *acceptor) receive(sender crypto.PublicKey, f frame.Channel, payload []byte) {
	if !a.table.deliver(sender, f, payload) && f.Kind == frame.ChannelRecord && !a.confirm(sender, f, payload, nil) {
		a.table.receive(sender, f, payload)
	}
}

// confirm handles a RECORD if it is for an unfinished handshake, and reports whether it is. The record came
// over link, or through the relay if that is nil.
func (a *acceptor) confirm(sender crypto.PublicKey, f frame.Channel, payload []byte, link *directLink) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	id := channelID{sender, f.ID}
	h, ok := a.handshakes.Get(id, time.Now())
	if !ok || h.stream.Receive(time.Now(), payload) != nil {
		return ok
	}
	a.handshakes.Remove(id)
	if c, err := openChannel(a.table, id, h.listener.addr.Service, h.stream); err == nil {
		if link == nil && c.route != nil {
			c.route.confirmedThroughRelay(h.answered)
		}
		c.caller = h.caller
		h.listener.enqueue(c)
	}
	return true
}
