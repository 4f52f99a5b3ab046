package ws

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/internal/stream"
	"github.com/sotto-relay/sotto/transport"
)

// notWaiting is the value of heartbeat.silentSince while Read is not waiting for the peer.
const notWaiting = -1

// A heartbeat tracks the signs of life of a peer. Times are relative to conn.start.
type heartbeat struct {
	silentSince atomic.Int64 // moved forward by the pauses between Reads
	pings       atomic.Int64 // received
	confirmed   atomic.Int64 // bytes that the peer has read, according to its pongs

	silence time.Duration // before the current wait; owned by the reading goroutine

	// Owned by checkAlive.
	nextPing, nextCheck time.Duration
	resumed             time.Duration // when this process last resumed after a suspension
}

// fill is Fill, and measures the peer's silence.
func (c *conn) fill() error {
	h := &c.heartbeat
	since := time.Duration(h.silentSince.Load())
	if since == notWaiting {
		since = time.Since(c.start) - h.silence
		h.silentSince.Store(int64(since))
	}
	err := c.Fill()
	if err == stream.ErrIdle {
		return err // the wait goes on while the connection is parked
	}
	h.silentSince.Store(notWaiting)
	if h.silence = 0; err != nil {
		h.silence = time.Since(c.start) - since
	}
	return err
}

// checkAlive runs whenever a ping is due or the peer may have been silent for too long.
func (c *conn) checkAlive() {
	h, now := &c.heartbeat, time.Since(c.start)
	if now-h.nextCheck > c.options.IdleTimeout/2 { // input may be waiting unread
		h.resumed = now
	}
	left := c.idleTimeout()
	if since := h.silentSince.Load(); since != notWaiting {
		left -= now - max(time.Duration(since), h.resumed)
	}
	if left <= 0 {
		c.Close(transport.CloseTryLater, "idle timeout")
		return
	}
	if now >= h.nextPing {
		h.nextPing = now + c.options.PingInterval
		c.w.queue.addPing(c.pingPayload())
		c.flushControls()
	}
	wait := min(h.nextPing-now, left)
	h.nextCheck = now + wait
	c.alive.Reset(wait)
	if c.HasEnded() {
		c.alive.Stop()
	}
}

// idleTimeout returns how long the peer may be silent. Relays, and clients that ping regularly,
// are heard even while our pings are queued behind data.
func (c *conn) idleTimeout() time.Duration {
	if isClient := c.w.masked; isClient || c.heartbeat.pings.Load() >= 2 {
		return c.options.IdleTimeout
	}
	_, written := c.Progress()
	return deadline.Stretch(c.options.IdleTimeout, written-c.heartbeat.confirmed.Load())
}

// pingPayload returns the number of bytes written, for the pong to confirm, or an empty payload
// if there is nothing that needs confirming.
func (c *conn) pingPayload() []byte {
	if c.idleTimeout() == c.options.IdleTimeout {
		return []byte{}
	}
	_, written := c.Progress()
	return binary.BigEndian.AppendUint64(nil, uint64(written))
}

// handlePong records what a pong confirms. A false value gains the peer nothing.
func (c *conn) handlePong(payload []byte) {
	if _, written := c.Progress(); len(payload) == 8 {
		if n := binary.BigEndian.Uint64(payload); n <= uint64(written) {
			c.heartbeat.confirmed.Store(int64(n))
		}
	}
}
