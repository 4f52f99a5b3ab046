package ws

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/internal/stream"
	"github.com/sotto-relay/sotto/transport"
)

// notWaiting is the value of heartbeat.silentSince while Read is not waiting for the peer.
const notWaiting = -1

// markInterval is the least time between the pings that data causes.
const markInterval = 100 * time.Millisecond

// A heartbeat tracks the signs of life of a peer. Times are relative to conn.start.
type heartbeat struct {
	silentSince atomic.Int64 // moved forward by the pauses between Reads
	pings       atomic.Int64 // received

	mu       sync.Mutex
	marks    deadline.Marks
	nextMark time.Duration // the earliest time for another

	silence time.Duration // before the current wait; owned by the reading goroutine

	// Owned by checkAlive.
	nextPing, nextCheck time.Duration
	resumed             time.Duration // when this process last resumed after a suspension
}

// fill is Fill, and measures the peer's silence.
func (c *conn) fill() error {
	if c.w.queue.due.Load() {
		c.flushControls()
	}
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
		c.queuePing()
	}
	c.flushControls()
	wait := min(h.nextPing-now, left)
	h.nextCheck = now + wait
	c.alive.Reset(wait)
	if c.HasEnded() {
		c.alive.Stop()
	}
}

// pingsItself reports whether the peer is heard even while our pings are queued behind data, as relays and
// clients that ping regularly are.
func (c *conn) pingsItself() bool {
	isClient := c.w.masked
	return isClient || c.heartbeat.pings.Load() >= 2
}

// idleTimeout returns how long the peer may be silent.
func (c *conn) idleTimeout() time.Duration {
	if c.pingsItself() {
		return c.options.IdleTimeout
	}
	h := &c.heartbeat
	h.mu.Lock()
	defer h.mu.Unlock()
	_, written := c.Progress()
	return deadline.Stretch(c.options.IdleTimeout, h.marks.Ahead(written))
}

// queuePing queues a ping with the number of bytes written, for the pong to confirm, or an empty one if
// there is nothing that needs confirming.
func (c *conn) queuePing() {
	h := &c.heartbeat
	h.mu.Lock()
	defer h.mu.Unlock()
	payload := []byte{}
	if _, written := c.Progress(); h.marks.Unconfirmed(written) >= deadline.MarkBytes {
		payload = binary.BigEndian.AppendUint64(nil, uint64(written))
	}
	c.w.queue.addPing(payload)
}

// markStream queues a ping if much has been written since the last one. No message may be partly written,
// or the ping would come later than its mark says.
func (c *conn) markStream() {
	if c.pingsItself() {
		return
	}
	h := &c.heartbeat
	h.mu.Lock()
	defer h.mu.Unlock()
	_, written := c.Progress()
	if !h.marks.Due(written) {
		return
	}
	if now := time.Since(c.start); now >= h.nextMark {
		h.nextMark = now + markInterval
		h.marks.Add(written)
		c.w.queue.addPing(binary.BigEndian.AppendUint64(nil, uint64(written)))
	}
}

// handlePong records what a pong confirms. A false value gains the peer nothing.
func (c *conn) handlePong(payload []byte) {
	if _, written := c.Progress(); len(payload) == 8 {
		if n := binary.BigEndian.Uint64(payload); n <= uint64(written) {
			c.heartbeat.mu.Lock()
			defer c.heartbeat.mu.Unlock()
			c.heartbeat.marks.Confirm(int64(n))
		}
	}
}
