package blind

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/connwrite"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/transport"
)

// A Sealer encrypts, signs, verifies and decrypts the content of frames. It must be safe for
// concurrent use.
type Sealer interface {
	// Nonce returns a non-empty nonce for the header of a new frame.
	Nonce() string

	// Seal encrypts and signs data. encoded is h exactly as it will appear in the frame; the
	// signature and the ciphertext should authenticate it. The signature may have at most
	// 65,535 bytes.
	Seal(h *frame.BlindHeader, encoded, data []byte) (signature, ciphertext []byte, err error)

	// Open verifies and decrypts a frame. It must not retain f.
	Open(f *frame.BlindFrame) (data []byte, err error)
}

// ClientConfig configures a [Client].
type ClientConfig struct {
	Dial   transport.Dialer // required
	Sealer Sealer           // required
	Sender string           // the sender field of every header; required

	// Token is the access token for a private relay, which Dial presents (see
	// transport.WithToken). For tokens that expire, set TokenSource instead, which takes
	// precedence and is asked before each connection.
	// Extra headers are options of Dial; see ws.DialOptions.
	Token       string
	TokenSource transport.TokenSource

	// FrameBytes is the size of the largest frame to send and receive, for relays that allow more
	// than the default. If it is zero, Send accepts 1 MiB and the read limit is that of Dial.
	FrameBytes int

	// Lost, if not nil, is called from Receive when reading or connecting fails, with the error
	// and the delay before the next attempt.
	Lost func(err error, in time.Duration)
}

// A Client subscribes to routing keys, and sends and receives frames. It has no goroutine of
// its own: [Client.Receive] connects, reconnects and restores the subscriptions. Frames sent
// while it is disconnected are lost, so the application must synchronize with its peers after
// every Event with Connected set.
//
// Only one goroutine at a time may call Receive. The other methods are safe for concurrent use.
// Send and Rotate depend on Receive to establish the connection, and Rotate also to read the
// reply. A write in progress is not interrupted by a context, but by Close or after 30 s
// without progress, or up to 12 minutes if much data may be buffered on the way.
type Client struct {
	config ClientConfig
	seq    atomic.Uint64 // of the last frame
	life   context.Context
	cancel context.CancelFunc

	// Owned by the goroutine in Receive.
	reconnect  retry.Loop
	since      time.Time // when the connection began
	turnedAway bool      // the last connection was closed with 1008 soon after it began, and nothing has come since

	// out is the lock for writing to the connection and for keys and rotations. It is a channel
	// so that a context can cancel the wait for it.
	out       chan struct{}
	keys      map[string]struct{}
	rotations map[string]*rotation // by the key that is to be rotated

	mu   sync.Mutex // taken after out
	conn transport.Conn
	up   chan struct{} // closed when there is a conn
}

type rotation struct {
	to   string
	done chan error // has room for one
}

// An Event is a received frame or the notice of a new connection.
type Event struct {
	// Connected reports that a connection was established and the subscriptions were sent.
	// Earlier frames may have been missed. If it is set, all other fields are zero.
	Connected bool

	Header frame.BlindHeader
	Data   []byte // the plaintext; valid until the next Receive
	Err    error  // a frame, received or sent, was too large, or could not be parsed or opened; Data is nil
}

// A Message is what a Client sends in one frame.
type Message struct {
	Kind     frame.BlindKind
	EntityID string
	Route    string // the routing key; if empty, EntityID is used
	Data     []byte
}

// A DeniedError says why a key was not rotated.
type DeniedError struct {
	From   string
	To     string // the requested key, or the target of the conflicting alias
	Reason string // "conflict", "limit" or "not-authorized"
}

func (e *DeniedError) Error() string { return "blind: the rotation was denied: " + e.Reason }

const (
	writeTimeout = 30 * time.Second
	dialTimeout  = 30 * time.Second

	// The delay between connection attempts is random. Its upper bound starts at shortestWait
	// and doubles up to longestWait.
	shortestWait = 100 * time.Millisecond
	longestWait  = 30 * time.Second

	// longEnough is how long a connection must last to reset the backoff.
	longEnough = time.Minute
)

// NewClient returns a client. It connects when Receive is called.
func NewClient(c ClientConfig) *Client {
	life, cancel := context.WithCancel(context.Background())
	return &Client{
		config: c, life: life, cancel: cancel, out: make(chan struct{}, 1), up: make(chan struct{}),
		keys: make(map[string]struct{}), rotations: make(map[string]*rotation),
		reconnect: retry.Loop{Backoff: retry.Backoff{Min: shortestWait, Max: longestWait, Stable: longEnough}, OnRetry: c.Lost},
	}
}

// Close closes the connection and makes pending and later calls fail with net.ErrClosed. It is
// idempotent and always returns nil.
func (c *Client) Close() error {
	c.cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn != nil {
		_ = c.conn.Close(transport.CloseNormal, "")
	}
	return nil
}

// Receive waits for the next event, reconnecting as needed. The error is ctx.Err(), or
// net.ErrClosed after Close. After a context error, Receive can be called again and no event is
// lost.
//
// Until the first connection succeeds, Receive also returns dial errors that wrap
// [transport.ErrInvalidAddress] or [transport.ErrRejected]. Later ones go to Lost.
//
// If the relay closes the connection because the keys are too many or too long, the error wraps
// the [*transport.CloseError]. Unsubscribe from some before calling Receive again.
//
// If a private relay refuses the client, the error wraps [transport.ErrUnauthorized]. The relay does
// so by closing the connection, and the client tries twice, so Events with Connected set may come first.
func (c *Client) Receive(ctx context.Context) (Event, error) {
	for {
		conn := c.current()
		if conn == nil {
			err := c.untilClosed(ctx, func(waiting context.Context) error {
				return c.reconnect.Run(waiting, func() retry.Result { return c.connect(ctx) })
			})
			return Event{Connected: err == nil}, err
		}
		msg, err := c.read(ctx, conn)
		c.turnedAway = c.turnedAway && err != nil
		switch {
		case errors.Is(err, transport.ErrTooLarge):
			return Event{Err: err}, nil
		case errors.Is(err, os.ErrDeadlineExceeded) && ctx.Err() != nil:
			return Event{}, ctx.Err()
		case err != nil:
			c.lose(conn)
			if c.life.Err() != nil {
				return Event{}, net.ErrClosed
			}
			if refused := c.refusedForGood(err, c.since); refused != nil {
				return Event{}, refused
			}
			if closedFor(err, closeFrameSize) {
				return Event{Err: fmt.Errorf("blind: the relay refused a frame; send smaller ones: %w", err)}, nil
			}
			lost := retry.Result{Err: err, Connected: c.since}
			if err := c.untilClosed(ctx, func(waiting context.Context) error { return c.reconnect.Wait(waiting, lost) }); err != nil {
				return Event{}, err
			}
		case len(msg) > 0 && msg[0] == channelFrame:
			return c.open(msg[1:]), nil
		case len(msg) > 0 && msg[0] == channelControl:
			c.answered(msg[1:])
		}
	}
}

// read is conn.Read until ctx ends.
func (c *Client) read(ctx context.Context, conn transport.Conn) ([]byte, error) {
	ended := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		_ = conn.SetReadDeadline(time.Unix(1, 0))
		close(ended)
	})
	_, msg, err := conn.Read()
	if !stop() {
		<-ended
		_ = conn.SetReadDeadline(time.Time{})
	}
	return msg, err
}

func (c *Client) open(b []byte) Event {
	f, err := frame.ParseBlind(b)
	if err != nil {
		return Event{Err: err}
	}
	data, err := c.config.Sealer.Open(&f)
	if err != nil {
		return Event{Header: f.Header, Err: err}
	}
	return Event{Header: f.Header, Data: data}
}

// connect makes one attempt to dial and restore the subscriptions.
func (c *Client) connect(ctx context.Context) retry.Result {
	if c.life.Err() != nil {
		return retry.Stop(net.ErrClosed)
	}
	dialling, cancel := context.WithTimeout(ctx, dialTimeout)
	stop := context.AfterFunc(c.life, cancel)
	conn, err := c.config.dial(dialling)
	stop()
	cancel()
	if err != nil {
		rejected := errors.Is(err, transport.ErrInvalidAddress) || errors.Is(err, transport.ErrRejected)
		return retry.Result{Err: err, Final: rejected && c.since.IsZero()}
	}
	if err = c.resume(ctx, conn); err == nil {
		c.since = time.Now()
		return retry.Stop(nil)
	}
	refused := c.refusedForGood(c.closeReason(ctx, conn), time.Now())
	_ = conn.Close(transport.CloseNormal, "")
	if refused != nil {
		return retry.Stop(refused)
	}
	return retry.Result{Err: err}
}

// closeReason returns the error of reading from a connection after a write has failed.
func (c *Client) closeReason(ctx context.Context, conn transport.Conn) (err error) {
	ctx, cancel := context.WithTimeout(ctx, shortestWait)
	defer cancel()
	for err == nil && ctx.Err() == nil {
		_, err = c.read(ctx, conn)
	}
	return err
}

// untilClosed calls f with a context that Close cancels too, which yields net.ErrClosed.
func (c *Client) untilClosed(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.life, cancel)()
	err := f(ctx)
	if errors.Is(err, context.Canceled) && c.life.Err() != nil {
		return net.ErrClosed
	}
	return err
}

// resume tells the relay on a new connection what it has to know, and then lets
// others use it.
func (c *Client) resume(ctx context.Context, conn transport.Conn) error {
	if err := c.lock(ctx); err != nil {
		return err
	}
	defer c.unlock()
	if c.config.FrameBytes > 0 {
		conn.SetReadLimit(1 + c.config.FrameBytes)
	}
	msgs := keysMessages("subscribe", slices.Collect(maps.Keys(c.keys)))
	for from, r := range c.rotations { // again, which is no harm
		msgs = append(msgs, rotateMessage(from, r.to))
	}
	if err := write(conn, msgs); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.life.Err() != nil {
		return net.ErrClosed
	}
	c.conn = conn
	close(c.up)
	return nil
}

func (c *Client) lock(ctx context.Context) error {
	select {
	case c.out <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-c.life.Done():
		return net.ErrClosed
	}
}

func (c *Client) unlock() { <-c.out }

func (c *Client) current() transport.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.conn
}

// lose ends a connection. Receive will see to the next one.
func (c *Client) lose(conn transport.Conn) {
	_ = conn.Close(transport.CloseNormal, "")
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == conn {
		c.conn, c.up = nil, make(chan struct{})
	}
}

// tell writes control messages if there is a connection. Otherwise resume will send the current
// state on the next one. The caller holds out.
func (c *Client) tell(msgs ...[]byte) {
	if conn := c.current(); conn != nil && write(conn, msgs) != nil {
		c.lose(conn)
	}
}

func write(conn transport.Conn, msgs [][]byte) error {
	return connwrite.All(conn, transport.Binary, msgs, writeTimeout)
}

// Send seals m and writes it, waiting for a connection if necessary. A nil error means that the
// frame was written, not that it was delivered.
//
// Send rejects frames over ClientConfig.FrameBytes, with a key over 512 bytes, or with an invalid
// header. It blocks while the relay slows the connection down to its rate.
func (c *Client) Send(ctx context.Context, m Message) error {
	h := frame.BlindHeader{
		Kind: m.Kind, EntityID: m.EntityID, Sender: c.config.Sender, Seq: float64(c.seq.Add(1)),
		Nonce: c.config.Sealer.Nonce(), TS: float64(time.Now().UnixMilli()), Route: m.Route,
	}
	encoded := h.Append(nil)
	if _, err := frame.ParseHeader(encoded); err != nil {
		return fmt.Errorf("blind: invalid frame: %w", err)
	}
	signature, ciphertext, err := c.config.Sealer.Seal(&h, encoded, m.Data)
	if err != nil {
		return fmt.Errorf("blind: sealing: %w", err)
	}
	if len(signature) > math.MaxUint16 {
		return errSignature
	}
	msg := frame.AppendBlind([]byte{channelFrame}, encoded, signature, ciphertext)
	most := Dialect{}.Limits().MessageBytes
	if c.config.FrameBytes > 0 {
		most = 1 + c.config.FrameBytes
	}
	if len(msg) > most || max(len(m.EntityID), len(m.Route)) > DefaultKeyBytes {
		return errTooLong
	}
	for {
		c.mu.Lock()
		conn, up := c.conn, c.up
		c.mu.Unlock()
		if conn != nil {
			if err := c.lock(ctx); err != nil {
				return err
			}
			err := write(conn, [][]byte{msg})
			c.unlock()
			if err == nil {
				return nil
			}
			c.lose(conn)
			continue
		}
		select {
		case <-up:
		case <-ctx.Done():
			return ctx.Err()
		case <-c.life.Done():
			return net.ErrClosed
		}
	}
}

var (
	errSignature = errors.New("blind: the Sealer's signature has more than 65,535 bytes")
	errTooLong   = errors.New("blind: the frame or its key is too long for a relay")
)
