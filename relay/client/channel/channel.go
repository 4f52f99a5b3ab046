package channel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
)

// MaxMessage is the size of the largest message on a channel, 1 MiB.
const MaxMessage = protocol.MaxMessage

const (
	closeTimeout   = 5 * time.Second
	minRecordLimit = 1 << 10
)

var errWriteClosed = fmt.Errorf("channel: write after CloseWrite: %w", net.ErrClosed)

// A Channel carries messages between two keys, once and in order. It is safe for concurrent use.
// Close it when it is no longer needed.
type Channel struct {
	table   *table
	id      channelID
	service string
	remote  *remote
	route   *route         // nil without Options.Direct
	done    chan struct{}  // closed when err is set
	caller  expectedCaller // zero if we have dialed

	mu       sync.Mutex
	readable sync.Cond
	writable sync.Cond // also signaled for those who wait for the end
	stream   *protocol.Stream
	closed   bool  // closed is set once our application has closed the channel.
	bounced  bool  // a frame was not delivered, and the peer has not been heard since
	err      error // why the channel has ended; nil until then

	query     *protocol.Query // nil unless one was sent since the peer was last heard
	queriedAt time.Time

	way       way
	turn      *turn // turn is the channel's turn at the writer of the current way.
	relayTurn turn
	peerMoved bool // a record has come over way.link

	recordLimit int
	timer       *time.Timer
	timerAt     time.Time // when timer fires; zero if it is not running
}

// openChannel adds the channel of a finished handshake to t.
func openChannel(t *table, id channelID, service string, stream *protocol.Stream) (*Channel, error) {
	c := &Channel{table: t, id: id, service: service, done: make(chan struct{}), stream: stream, recordLimit: frame.MaxChannelPayload}
	c.readable.L, c.writable.L = &c.mu, &c.mu
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer, c.timerAt = time.AfterFunc(time.Until(stream.Deadline()), c.tick), stream.Deadline()
	c.remote = t.remotes.join(remoteID{id.peer, stream.PeerEndpoint()}, c)
	c.relayTurn, c.turn = turn{channel: c, writer: t.writer}, &c.relayTurn
	if t.router != nil {
		c.route = t.router.join(routeID{t, c.remote.id})
		c.followRoute()
	}
	err := t.put(id, c)
	if err != nil {
		stream.Abort(protocol.Busy)
	}
	// The first record carries no data, so it measures the round trip of a path without queues.
	if first := stream.Next(time.Now(), nil, minRecordLimit); first != nil {
		c.turn.writer.post(first)
	}
	c.update()
	if err != nil {
		return nil, err
	}
	return c, nil
}

// awaitListener waits for the listener's first record. Until then, it may still turn the channel down.
func (c *Channel) awaitListener(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.stream.Heard() && c.err == nil && ctx.Err() == nil {
		wait(ctx, &c.writable)
	}
	if c.stream.Heard() && !errors.Is(c.err, ErrBusy) {
		return nil
	}
	return cmp.Or(c.err, ctx.Err())
}

// Peer returns the authenticated key of the other side.
func (c *Channel) Peer() crypto.PublicKey { return c.id.peer }

// Done returns a Go channel that is closed when c has ended in both directions. Messages that have
// arrived can still be received.
func (c *Channel) Done() <-chan struct{} { return c.done }

// Err returns nil until [Channel.Done] is closed, and then the reason: net.ErrClosed if we closed or
// aborted the channel, [ErrPeerClosed] if the peer closed it, or else why it failed.
func (c *Channel) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// reachable reports whether the channel is open, and nothing suggests that the peer has gone.
func (c *Channel) reachable() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.bounced && c.err == nil && !c.stream.EOF()
}

// isDelivered reports whether the peer has acknowledged all messages.
func (c *Channel) isDelivered() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stream.Delivered()
}

// awaitDelivery waits for that, unless the channel ends or the peer is reported to be gone.
func (c *Channel) awaitDelivery(ctx context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.stream.Delivered() && !c.bounced && c.err == nil && ctx.Err() == nil {
		wait(ctx, &c.writable)
	}
}

// Send queues a copy of a message of up to MaxMessage bytes. It waits while 2 MiB are unacknowledged,
// because the network or the peer's reader is slow. If it returns an error, the message was not
// queued. A nil error does not mean that it has arrived; see [Channel.Shutdown].
func (c *Channel) Send(ctx context.Context, message []byte) error {
	if len(message) > MaxMessage {
		return fmt.Errorf("%w: %d bytes, but the limit is %d", ErrTooLarge, len(message), MaxMessage)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return c.send(ctx, nil, message)
}

// send queues one message that consists of head and body. ctx limits only the wait for room.
func (c *Channel) send(ctx context.Context, head, body []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		if err := c.writeError(); err != nil {
			return err
		}
		if c.stream.Write(head, body) {
			c.update()
			return nil
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		wait(ctx, &c.writable)
	}
}

func (c *Channel) writeError() error {
	switch {
	case c.closed:
		return net.ErrClosed
	case c.stream.WriteClosed():
		return errWriteClosed
	}
	return c.err
}

// Receive waits for the next message, which belongs to the caller. It returns io.EOF only if the peer
// has closed its side and every message has been received. If the channel fails, the messages that
// have arrived come before the error. A cancelled ctx loses no message and leaves the channel open.
func (c *Channel) Receive(ctx context.Context) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		if err := cmp.Or(c.readError(), ctx.Err()); err != nil {
			return nil, err
		}
		if c.stream.Readable() {
			message := c.stream.ReadMessage()
			c.schedule()
			return message, nil
		}
		wait(ctx, &c.readable)
	}
}

func (c *Channel) readError() error {
	switch {
	case c.closed:
		return net.ErrClosed
	case c.stream.Readable():
		return nil
	case c.stream.EOF():
		return io.EOF
	}
	return c.err
}

// wait waits until cond is signaled or ctx is done. The caller holds the lock of cond.
func wait(ctx context.Context, cond *sync.Cond) {
	if ctx.Done() != nil {
		defer context.AfterFunc(ctx, func() {
			cond.L.Lock()
			defer cond.L.Unlock()
			cond.Broadcast()
		})()
	}
	cond.Wait()
}

// CloseWrite makes the peer receive io.EOF after the messages sent so far. The other direction stays open.
func (c *Channel) CloseWrite() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	c.stream.CloseWrite()
	c.writable.Broadcast()
	c.update()
	if c.stream.EOF() && c.stream.Delivered() {
		return nil // the peer may have closed first, but has missed nothing
	}
	return c.err
}

// Close is [Channel.Shutdown] with a limit of 5 seconds. It does not wait for a peer that has received
// all messages and is reported to be gone.
func (c *Channel) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	return c.close(ctx, c.nothingToWaitFor)
}

// Shutdown closes both directions, and waits until the peer has acknowledged that or ctx is done. The
// peer receives io.EOF after the messages sent so far. Shutdown returns nil if they have all reached
// the peer's process. If ctx is done first, delivery continues in the background for as long as it
// makes progress and the Mux is open.
func (c *Channel) Shutdown(ctx context.Context) error {
	return c.close(ctx, func() bool { return c.err != nil })
}

// closeInBackground closes the channel without waiting.
func (c *Channel) closeInBackground() { _ = c.close(context.Background(), func() bool { return true }) }

// close closes the channel, and waits until ctx is done or finished, called with the lock, returns true.
func (c *Channel) close(ctx context.Context, finished func() bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.stream.Close()
	c.changed()
	for !finished() && ctx.Err() == nil {
		wait(ctx, &c.writable)
	}
	c.stream.Abandon(time.Now())
	c.update()
	if c.stream.Delivered() {
		return nil
	}
	return fmt.Errorf("channel: some messages have not been acknowledged: %w", cmp.Or(c.err, ctx.Err()))
}

func (c *Channel) nothingToWaitFor() bool { return c.err != nil || c.bounced && c.stream.Delivered() }

// Abort ends the channel at once, and drops the messages that are still queued. The peer gets
// [ErrAborted].
func (c *Channel) Abort() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.abort(protocol.Aborted, net.ErrClosed)
}

// AbortAfterDelivery is like [Channel.Abort], but the peer first receives the messages sent so far. It
// returns at once, and [Channel.Done] reports the end. Delivery continues for as long as it makes progress
// and the Mux is open.
func (c *Channel) AbortAfterDelivery() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.stream.Fail()
	c.stream.Abandon(time.Now())
	c.changed()
}

// stop aborts the channel. One that is being closed may first go on with that until ctx is done.
func (c *Channel) stop(ctx context.Context, err error) {
	c.mu.Lock()
	for c.closed && !c.nothingToWaitFor() && ctx.Err() == nil {
		wait(ctx, &c.writable)
	}
	c.mu.Unlock()
	c.abort(protocol.Aborted, err)
}

// abort ends the channel, with reason for the peer and err for our application.
func (c *Channel) abort(reason protocol.Reason, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.stream.Abort(reason)
		c.finish(err)
	}
	c.changed()
}

func (c *Channel) finish(err error) {
	c.err = err
	close(c.done)
	c.timer.Stop()
	c.table.remotes.leave(c.remote, c)
	abort := c.stream.End().Abort
	c.table.remove(c.id, abort)
	if abort != nil && c.way.link != nil {
		c.way.link.writer.post(abort)
	}
	if c.route != nil {
		c.table.router.leave(c.route)
	}
}

// changed is update for a change that waiting calls may care about.
func (c *Channel) changed() {
	c.update()
	if c.stream.Readable() || c.readError() != nil {
		c.readable.Broadcast()
	}
	c.writable.Broadcast()
}

// update does what the stream needs after a change: a turn to send, a timer, or its end.
func (c *Channel) update() {
	if end := c.stream.End(); end != nil {
		switch {
		case c.err != nil:
		case c.closed && end.Reason == protocol.Closed && c.stream.Delivered(),
			end.Reason == protocol.Aborted && end.Abort != nil: // AbortAfterDelivery has ended the stream.
			c.finish(net.ErrClosed)
		default:
			c.finish(reasonError(end.Reason))
		}
		return
	}
	c.schedule()
	if deadline := c.stream.Deadline(); c.timerAt.IsZero() || deadline.Before(c.timerAt) {
		c.timerAt = deadline
		c.timer.Reset(time.Until(deadline))
	}
}

func (c *Channel) schedule() {
	if !c.turn.queued && c.stream.Ready() {
		c.turn.queued = true
		c.turn.writer.schedule(c.turn)
	}
}

func (c *Channel) tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timerAt = time.Time{}
	c.stream.Tick(time.Now())
	c.changed()
}

func (c *Channel) receive(f frame.Channel, payload []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch f.Kind {
	case frame.ChannelRecord:
		c.receiveRecord(payload, nil)
	case frame.ChannelBounce:
		code, kind := f.Bounced()
		if kind == frame.ChannelQuery {
			return
		}
		c.bounced = true
		c.writable.Broadcast()
		switch code {
		case frame.CodeTooLarge:
			c.recordLimit /= 2
		case frame.CodeNotHere:
			c.sendQuery()
		}
	case frame.ChannelGone:
		c.receiveGone(f, payload)
	}
}

func (c *Channel) reconnected() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stream.Probe()
	c.update()
}
