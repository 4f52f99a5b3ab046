// Package endpoint connects package channel to a client. It keeps the client's endpoints bound at the
// relay across reconnects (spec channel.md, "Endpoints"), and passes channel frames in and out.
package endpoint

import (
	"context"
	"encoding/hex"
	"errors"
	"log/slog"
	"net/netip"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

var (
	// ErrUnsupported is channel.ErrUnsupported.
	ErrUnsupported = errors.New("channel: the relay offers no channels to this session; they need a full login with handshake v2")

	// ErrInUse means that the client has already bound the endpoint.
	ErrInUse = errors.New("this client is already listening for it")
)

// A Receiver handles a frame for an endpoint, on the goroutine that reads from the connection. It
// must not block. It may overwrite payload, of which f is the decoded form, but not retain it.
type Receiver func(sender crypto.PublicKey, f frame.Channel, payload []byte)

// A Conn is one connection to a relay.
type Conn struct {
	netconn.Dialed // Dialed is zero unless the transport is ws or tcp.

	Context    context.Context // Context is done when the connection ends.
	Supported  bool            // Supported is set if the relay carries channels.
	MaxPayload int             // MaxPayload is the relay's limit for a frame's payload.
	STUN       netip.AddrPort  // STUN is the relay's STUN service, or zero if it has none.

	// LetterBytes returns the size of the letters that were sent and have no receipt yet.
	LetterBytes func() int

	// Probe makes the connection end soon unless the relay shows a sign of life. It does not block.
	Probe func()

	// Send sends a channel frame at the relay's pace. It does not retain payload.
	Send func(ctx context.Context, payload []byte) error
}

// A Table holds the endpoints of a client. It is safe for concurrent use.
type Table struct {
	Identity *crypto.Identity
	Blocks   *Blocks

	requests *request.Table
	logger   *slog.Logger
	life     context.Context // Hold explains life.
	end      context.CancelCauseFunc
	holders  sync.WaitGroup

	mu        sync.Mutex
	receivers map[[16]byte]Receiver
	conn      *Conn       // conn is the latest connection on which the endpoints were bound, or nil.
	changed   chans.Event // changed fires when conn is set.
}

// NewTable returns an empty Table without a connection.
func NewTable(requests *request.Table, identity *crypto.Identity, logger *slog.Logger) *Table {
	t := &Table{
		Identity: identity, Blocks: &Blocks{requests: requests}, requests: requests, logger: logger,
		receivers: make(map[[16]byte]Receiver),
	}
	t.life, t.end = context.WithCancelCause(context.Background())
	return t
}

func body(verb string, endpoint [16]byte) []byte {
	return request.Body(verb, "endpoint", hex.EncodeToString(endpoint[:]))
}

// Bind has the frames for an endpoint passed to r. It waits until the relay has confirmed that.
func (t *Table) Bind(ctx context.Context, endpoint [16]byte, r Receiver) error {
	if err := t.Check(ctx); err != nil {
		return err
	}
	t.mu.Lock()
	if t.receivers[endpoint] != nil {
		t.mu.Unlock()
		return ErrInUse
	}
	t.receivers[endpoint] = r
	t.mu.Unlock()

	_, err := t.requests.Do(ctx, body("bind", endpoint))
	if err != nil {
		t.Unbind(endpoint)
	}
	return err
}

// Unbind undoes Bind. It does not wait for the relay.
func (t *Table) Unbind(endpoint [16]byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.receivers[endpoint] != nil {
		delete(t.receivers, endpoint)
		_, _ = t.requests.Post(body("unbind", endpoint), nil) // This fails only if the client has ended.
	}
}

// AwaitRelay waits until the relay has read the frames that were sent so far. It does nothing without a connection. Closing
// the connection earlier could lose frames: once a write to a closed connection fails, the relay may stop reading from it.
func (t *Table) AwaitRelay(ctx context.Context) {
	if t.Connected() {
		// The response to any request shows that the earlier frames were read.
		_, _ = t.requests.Do(ctx, body("unbind", [16]byte{}))
	}
}

// InUse reports whether any endpoint is bound.
func (t *Table) InUse() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.receivers) > 0
}

// Check waits for a connection, and returns ErrUnsupported if its relay cannot carry channels.
func (t *Table) Check(ctx context.Context) error {
	conn, err := t.Await(ctx)
	if err == nil && !conn.Supported {
		return ErrUnsupported
	}
	return err
}

// Connected reports whether Await would return at once.
func (t *Table) Connected() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.conn != nil && t.conn.Context.Err() == nil
}

// Probe calls Conn.Probe of the latest connection, if there is one.
func (t *Table) Probe() {
	t.mu.Lock()
	conn := t.conn
	t.mu.Unlock()
	if conn != nil {
		conn.Probe()
	}
}

// Await waits for a connection on which the endpoints have been bound.
func (t *Table) Await(ctx context.Context) (*Conn, error) {
	for ctx.Err() == nil {
		t.mu.Lock()
		conn, changed := t.conn, t.changed.Next()
		t.mu.Unlock()
		if conn != nil && conn.Context.Err() == nil {
			return conn, nil
		}
		_ = chans.Await(ctx, changed)
	}
	return nil, ctx.Err()
}

// Connect binds all endpoints on a new connection, and makes it available when the relay has answered.
func (t *Table) Connect(conn *Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	remaining := len(t.receivers)
	if remaining > 0 && !conn.Supported {
		t.logger.Warn("client: this relay does not support channels, so listeners cannot be reached and open channels will fail")
	}
	if remaining == 0 || !conn.Supported {
		t.setConn(conn)
		return
	}
	for endpoint := range t.receivers {
		_, _ = t.requests.Post(body("bind", endpoint), func(_ *frame.Response, err error) {
			if err != nil && t.life.Err() == nil {
				t.logger.Warn("client: the relay refused a channel endpoint, so a listener or channel cannot be reached until the next login", "err", err)
			}
			t.mu.Lock()
			defer t.mu.Unlock()
			if remaining--; remaining == 0 {
				t.setConn(conn)
			}
		})
	}
}

func (t *Table) setConn(conn *Conn) {
	t.conn = conn
	t.changed.Fire()
}

// Deliver passes a channel frame to the receiver of its endpoint, if there is one.
func (t *Table) Deliver(b *frame.Brep) {
	f, err := frame.DecodeChannel(b.Payload)
	if err != nil {
		return
	}
	t.mu.Lock()
	r := t.receivers[f.To]
	t.mu.Unlock()
	if r != nil {
		r(b.Sender, f, b.Payload)
	}
}

// Hold returns a context that ends with the client, and makes Wait block until release is called.
func (t *Table) Hold() (ctx context.Context, release func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.life.Err() != nil {
		return t.life, func() {}
	}
	t.holders.Add(1)
	return t.life, t.holders.Done
}

// Close ends the context of Hold with err as its cause. Frames can still be sent afterwards.
func (t *Table) Close(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.end(err)
}

// Wait returns when all callers of Hold have released the Table. It must follow Close.
func (t *Table) Wait() { t.holders.Wait() }
