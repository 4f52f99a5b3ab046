package brepclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/connwrite"
	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport"
)

// ClientOptions configures [Connect]. It must not be modified during the call.
type ClientOptions struct {
	Identity *crypto.Identity // required

	// Expect is the key that the relay must have, because it is pinned or was seen before (see
	// handshake.Expect). Setting it rules out handshake v1. If nil, any key is accepted, and
	// Client.Relay reports FirstContact.
	Expect *crypto.PublicKey

	// AllowLegacy permits a relay that speaks only v1. Such a relay is not authenticated, and
	// gets our signature over 32 bytes of its choice.
	AllowLegacy bool

	// Token is an access token for a private relay. It is sent in the handshake, encrypted, if the
	// relay asks for it (spec brep.md, "Presenting a token").
	Token string

	// HandshakeTimeout limits the duration of the handshake. The default is 10 s.
	HandshakeTimeout time.Duration

	// PingInterval is the time between PINGs, for transports that do not detect a dead peer
	// themselves. Use 30 s for TCP (spec brep.md, "Errors seen by a peer"). Receive fails
	// after 2.5 intervals without a byte. Zero disables PINGs, and legacy sessions have none.
	PingInterval time.Duration

	// ManualAck makes the caller responsible for acknowledging messages with Ack. Otherwise
	// each call of Receive acknowledges the previous message.
	ManualAck bool

	// Secondary asks for a session that leaves the inbox to another one (spec native.md,
	// "Secondary sessions"). If the relay grants it, Client.Relay has handshake.FeatureSecondary.
	Secondary bool

	// Standby asks for a session that becomes the primary session whenever there is no other primary session (spec
	// native.md, "Standby sessions"). If the relay grants it, Client.Relay has handshake.FeatureStandby. Set
	// Secondary too. With Yielding, the session leaves the role to standby sessions without that option.
	Standby, Yielding bool

	// Worker asks for a standby session that is a worker of a pool (spec pools.md). If the relay grants it,
	// Client.Relay has handshake.FeatureWorker.
	Worker bool

	// SmallFrames asks the relay to keep messages with more than 4 MiB of payload in the inbox. A
	// message over the connection's read limit cannot be acknowledged, and would hold up others.
	SmallFrames bool

	// Waited asks the relay for a WAITED frame before each message that has waited there (spec
	// native.md, "The time of a message"). Receive returns those like other frames.
	Waited bool
}

const (
	handshakeTimeout = 10 * time.Second // spec brep.md, "Handshake v1"
	pingSize         = 8                // payload of PING and PONG
)

// ErrExtendedOnly is returned by Send for a frame of a type from 0x10 up in a
// legacy session. Nothing was sent, and the session goes on.
var ErrExtendedOnly = errors.New("brep: this frame type needs an extended session, and the relay speaks v1")

var (
	errSilent         = errors.New("brep: the relay has stopped responding")
	errText           = errors.New("brep: the relay sent a text message")
	errHandshakeAgain = errors.New("brep: the relay sent a handshake message after the handshake")
	errNotLegacy      = errors.New("brep: the relay sent a frame of an extended session in a legacy one")
)

// A Client is the client side of one authenticated connection. It does not reconnect. Send,
// Ack, Relay and Close are safe for concurrent use. Receive may be called by one goroutine at
// a time, and must be called continually, because it answers PINGs.
//
// In an extended session, the relay keeps each delivered message until it is acknowledged,
// within a window of 256 messages and 8 MiB. Messages that are unacknowledged when the session
// ends are delivered first in the next one, in order (spec native.md, "Delivery").
type Client struct {
	conn      transport.Conn
	identity  *crypto.Identity
	key       crypto.PublicKey
	relay     handshake.Relay
	manualAck bool
	isBatcher bool // conn says when it is dry, and acknowledgements can wait for that
	out       sendQueue
	watchdog  watchdog

	// Owned by the goroutine in Receive.
	returned frame.Brep           // the latest message, without its payload, if Receive is to acknowledge it
	last     *brepconn.RelayError // what the latest frame said, if that was an ERROR about no frame in particular
	interval time.Duration        // of PINGs; zero: none, and what follows is not used
	heard    time.Time            // when the latest frame came, or reading began
	nextPing time.Time
	readBy   time.Time // the read deadline that is set
}

// Connect performs the handshake over conn. It takes ownership of conn, which is closed if
// Connect fails or when the Client is closed. ctx applies only to the handshake. Connect does
// not change the read limit, which should allow frames of 4 MiB plus 120 bytes.
//
// If the client rejects the relay, the error is a *handshake.Error, which may wrap
// handshake.ErrLegacyRelay or a *handshake.KeyMismatchError. If the relay rejects the client,
// it is a [*brepconn.RelayError]. After a timeout or cancellation, it wraps the context's error.
func Connect(ctx context.Context, conn transport.Conn, o *ClientOptions) (*Client, error) {
	timeout := o.HandshakeTimeout
	if timeout <= 0 {
		timeout = handshakeTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close(transport.CloseNormal, "") })
	c := &Client{conn: conn, identity: o.Identity, key: o.Identity.Public(), manualAck: o.ManualAck}
	c.out.init(conn, c.key)
	if b, ok := conn.(transport.Batcher); ok {
		c.isBatcher = true
		b.SetDry(c.out.flushAcks)
	}
	start := time.Now()
	relay, heard, err := shakeHands(conn, o)
	if !stop() {
		if !heard && ctx.Err() == context.DeadlineExceeded {
			return nil, fmt.Errorf("brep: handshake: %w: %w", netconn.ErrNoChallenge, ctx.Err())
		}
		return nil, fmt.Errorf("brep: handshake: %w", ctx.Err())
	}
	if err != nil {
		_ = conn.Close(closeCode(err), "")
		if !heard && errors.Is(err, io.EOF) {
			err = fmt.Errorf("%w: %w", err, netconn.ErrNoChallenge)
		}
		return nil, err
	}
	c.relay = relay
	c.watchdog.out, c.watchdog.pingedAt, c.watchdog.roundTrip = &c.out, start, time.Since(start)
	if o.PingInterval > 0 && !c.legacy() {
		c.interval, c.heard = o.PingInterval, time.Now()
		c.nextPing = c.heard.Add(c.interval)
	}
	return c, nil
}

// shakeHands brings the client's half of the handshake to its end. heard reports whether any
// message has arrived.
func shakeHands(conn transport.Conn, o *ClientOptions) (_ handshake.Relay, heard bool, _ error) {
	h := handshake.NewClient(&handshake.ClientConfig{
		Identity: o.Identity, Expect: o.Expect, AllowLegacy: o.AllowLegacy, Secondary: o.Secondary, Token: o.Token,
	})
	for first := true; ; first = false {
		kind, msg, err := conn.Read()
		switch {
		case err != nil:
			return handshake.Relay{}, !first, lastWords(nil, err)
		case kind != transport.Binary:
			return handshake.Relay{}, true, errText
		}
		f, err := frame.DecodeBrep(msg)
		if err != nil {
			return handshake.Relay{}, true, err
		}
		if e := sessionError(&f); e != nil {
			return handshake.Relay{}, true, e
		}
		reply, err := h.Receive(&f)
		if err != nil {
			return handshake.Relay{}, true, err
		}
		if reply != nil {
			if isV2 := f.Sender != [32]byte{}; first && isV2 {
				reply.Flags |= o.loginFlags()
			}
			if err := connwrite.All(conn, transport.Binary, [][]byte{reply.Append(nil)}, writeTimeout); err != nil {
				return handshake.Relay{}, true, err
			}
		}
		if relay, done := h.Relay(); done {
			return relay, true, nil
		}
	}
}

// loginFlags returns the login options that package handshake does not set.
func (o *ClientOptions) loginFlags() (flags uint8) {
	if o.SmallFrames {
		flags |= frame.FlagLoginSmallFrames
	}
	if o.Waited {
		flags |= frame.FlagLoginWaited
	}
	if o.Standby {
		flags |= frame.FlagLoginStandby
	}
	if o.Standby && o.Yielding {
		flags |= frame.FlagLoginYielding
	}
	if o.Standby && o.Worker {
		flags |= frame.FlagLoginWorker
	}
	return flags
}

// Relay returns the result of the handshake: the relay's authenticated key, the handshake
// version, the announced features, and whether this was the first contact. Version 1 means a
// legacy session.
func (c *Client) Relay() handshake.Relay { return c.relay }

func (c *Client) legacy() bool { return c.relay.Version == 1 }

// isLegacyType reports whether version 1 of the protocol has the frame type.
func isLegacyType(t frame.Type) bool { return t >= frame.TypeHandshake && t <= frame.TypeEncryptedData }

// Send queues either all of the frames, in order, or none. Frames of concurrent calls are
// written in batches. If the frames would grow a non-empty queue beyond 1 MiB, Send blocks
// until there is room or ctx is done. A nil error does not mean that the relay has received
// them; only a receipt does.
//
// Send neither retains nor modifies the frames. On the wire, the sender is always the Client's
// key. In a legacy session, flags and ID are sent as zero, and types unknown to version 1
// yield ErrExtendedOnly. After the connection has ended, Send returns the reason, as Receive
// does; after Close that is net.ErrClosed.
func (c *Client) Send(ctx context.Context, frames ...*frame.Brep) error {
	size := 0
	for _, f := range frames {
		if c.legacy() && !isLegacyType(f.Type) {
			return ErrExtendedOnly
		}
		size += f.Size()
	}
	if size == 0 {
		return nil
	}
	defer c.watchdog.expectAnswer()
	return c.out.push(ctx, size, func(add func(*frame.Brep)) {
		for _, f := range frames {
			g := *f
			g.Sender = c.key
			if c.legacy() {
				g.Flags, g.ID = 0, [16]byte{}
			}
			add(&g)
		}
	})
}

// Receive waits for the next frame other than PING, which it answers, and PONG. The payload is
// valid until the next call. Only the frame's layout is checked, not its sender or signature.
//
// Unless ManualAck is set, each call acknowledges the message that the previous call returned,
// possibly in a batch with others. So the last message returned is delivered again in the next
// session.
//
// transport.ErrTooLarge reports a frame that exceeded the read limit and was skipped; the
// session continues. After any other error, the connection is closed. The error is a
// [*brepconn.RelayError] if the relay gave a reason: a close code, or a final GOAWAY or ERROR frame
// without a message ID, which Receive has also returned. After Close it is net.ErrClosed.
func (c *Client) Receive() (frame.Brep, error) {
	c.ack(&c.returned, crypto.ReceiptToken{}, !c.isBatcher)
	c.returned = frame.Brep{}
	for {
		f, err := c.next()
		switch {
		case errors.Is(err, transport.ErrTooLarge):
			return frame.Brep{}, err
		case err != nil:
			err = c.out.end(err)
			c.watchdog.stop()
			_ = c.conn.Close(closeCode(err), "")
			return frame.Brep{}, err
		}
		switch f.Type {
		case frame.TypePing:
			c.out.offer(&frame.Brep{Type: frame.TypePong, Sender: c.key, Payload: f.Payload})
		case frame.TypePong:
			c.watchdog.pong(f.Payload)
		default:
			if !c.manualAck {
				c.returned = f
				c.returned.Payload = nil
				if isForged(&f) {
					c.returned.Flags &^= frame.FlagReceipt
				}
			}
			return f, nil
		}
	}
}

// Ack acknowledges a message returned by Receive, so that the relay deletes it. Use it with
// ManualAck, after handling the message. Only the header of m is used. Ack ignores frames that
// need no acknowledgement: control frames, publications, ephemeral messages, messages without
// an ID, and everything in a legacy session.
//
// Ack never blocks or fails. If the connection has ended, the message is delivered again in
// the next session. Acknowledgements are written in batches.
func (c *Client) Ack(m *frame.Brep) { c.ack(m, crypto.ReceiptToken{}, true) }

// AckWithToken is like Ack, but proves the acknowledgement with the message's token instead of a signature, if the
// relay allows tokens.
func (c *Client) AckWithToken(m *frame.Brep, token crypto.ReceiptToken) { c.ack(m, token, true) }

// Skip is like Ack, but the relay keeps the message for the next session and only frees its
// place in the window. Use it with ManualAck.
func (c *Client) Skip(m *frame.Brep) {
	if !c.legacy() && isKept(m) {
		c.out.answer(frame.TypeSkip, [16]byte{}, slices.Concat(m.Sender[:], m.ID[:]))
	}
}

// Work sends a WORK frame about the job with the given ID. Like Ack, it never blocks or fails.
func (c *Client) Work(id [16]byte, work poolwire.Work) {
	c.out.answer(frame.TypeWork, id, work.Append(nil))
}

// ack implements AckWithToken. If now is false, the acknowledgement may be delayed, to be sent together with others.
func (c *Client) ack(m *frame.Brep, token crypto.ReceiptToken, now bool) {
	if c.legacy() || !isKept(m) {
		return
	}
	a := frame.Ack{Sender: m.Sender, ID: m.ID}
	switch {
	case m.Flags&frame.FlagReceipt == 0:
	case m.Type != frame.TypeSealed && wire.IsMarkedSealed(m.ID):
		// A relay can forge an unsealed message under the id of a sealed one that it withholds.
	case token != crypto.ReceiptToken{} && c.relay.Features&handshake.FeatureReceiptTokens != 0:
		copy(a.Signature[:], token[:])
	default:
		a.Signature = c.identity.Sign(wire.AckProof(a.Sender, a.ID))
	}
	c.out.ack(&a, now)
}

// isForged reports whether f asks for a receipt for a sealed message that its sender has not signed.
func isForged(f *frame.Brep) bool {
	return f.Type == frame.TypeSealed && f.Flags&frame.FlagReceipt != 0 && wire.IsMarkedSealed(f.ID) &&
		crypto.VerifyFrame(f.Sender, uint8(f.Type), f.ID, f.Payload, &f.Signature) != nil
}

// isKept says whether a relay that has written a frame to an extended session
// keeps it until it is acknowledged.
func isKept(f *frame.Brep) bool {
	switch f.Type {
	case frame.TypeData, frame.TypeSignedData, frame.TypeEncryptedData, frame.TypeSealed:
		return f.ID != [16]byte{} && f.Flags&frame.FlagEphemeral == 0
	}
	return false
}

// next returns the next frame, if it is one that belongs into the session.
func (c *Client) next() (frame.Brep, error) {
	c.watchdog.reads.Add(1)
	kind, msg, err := c.read()
	c.watchdog.reads.Add(1)
	switch {
	case errors.Is(err, transport.ErrTooLarge):
		return frame.Brep{}, err
	case err != nil:
		return frame.Brep{}, lastWords(c.last, err)
	case kind != transport.Binary:
		return frame.Brep{}, errText
	}
	f, err := frame.DecodeBrep(msg)
	switch {
	case err != nil:
		return frame.Brep{}, err
	case f.Type == frame.TypeHandshake:
		return frame.Brep{}, errHandshakeAgain
	case c.legacy() && !isLegacyType(f.Type):
		return frame.Brep{}, errNotLegacy
	case f.Type == frame.TypePing && len(f.Payload) != pingSize:
		return frame.Brep{}, fmt.Errorf("brep: PING of %d bytes: %w", len(f.Payload), frame.ErrMalformed)
	}
	c.last = sessionError(&f)
	return f, nil
}

// read is conn.Read, with a PING whenever one is due, until the relay has been
// silent for too long.
func (c *Client) read() (transport.Kind, []byte, error) {
	if c.interval == 0 {
		return c.conn.Read()
	}
	now := time.Now()
	c.heard = now // what came since the last call has not been looked at
	received, _ := deadline.Progress(c.conn)
	for {
		if !now.Before(c.nextPing) {
			c.out.offer(&frame.Brep{Type: frame.TypePing, Sender: c.key, Payload: make([]byte, pingSize)})
			c.nextPing = now.Add(c.interval)
		}
		silent := c.heard.Add(c.interval * 5 / 2)
		if !now.Before(silent) {
			return 0, nil, errSilent
		}
		by := c.nextPing
		if silent.Before(by) {
			by = silent
		}
		if !by.Equal(c.readBy) {
			if err := c.conn.SetReadDeadline(by); err != nil {
				return 0, nil, err
			}
			c.readBy = by
		}
		kind, msg, err := c.conn.Read()
		now = time.Now()
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			c.heard = now
			return kind, msg, err
		}
		// A deadline that fires very late means that this process was suspended.
		if n, _ := deadline.Progress(c.conn); n > received || now.Sub(by) > c.interval {
			c.heard, received = now, n
		}
	}
}

// Close waits up to a second for queued frames and acknowledgements to be written, and closes
// the connection. If acknowledgements may still be on their way over a WebSocket or TCP, it
// waits until the relay has closed its side too, for 5 to 15 s depending on the data ahead of
// them, so that the program can exit without losing them.
//
// Close does not acknowledge the last message returned by Receive. It may be called more than
// once, and always returns nil.
func (c *Client) Close() error {
	c.watchdog.stop()
	c.out.close()
	return nil
}
