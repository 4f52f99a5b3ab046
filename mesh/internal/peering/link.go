package peering

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/serial"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

const (
	// MaxMessage is the size of the largest message that every link carries. It is brep's default.
	MaxMessage = frame.BrepHeaderSize + 4<<20

	// WindowMessages and WindowBytes limit the messages on a link that await a receipt.
	WindowMessages = 1024
	WindowBytes    = 8 << 20

	// LookupRate (per second) and LookupBurst limit the lookups and announcements that a relay
	// starts, so that its clients cannot make it flood the others.
	LookupRate  = 300
	LookupBurst = 3000

	// ControlRate (per second) and ControlBurst limit the frames received on a link that are not
	// useful messages. A lookup by either relay takes two.
	ControlRate  = 5 * LookupRate
	ControlBurst = 20_000
)

// A Conn is the connection under a link. *relay.Port implements it.
type Conn interface {
	Reply(k transport.Kind, msg []byte)
	Ignored(what string)
	End(err error)
	Progress() (read, written int64)
}

// LinkInfo describes a link. It does not change.
type LinkInfo struct {
	Self, Key crypto.PublicKey // Self is this relay's key, and Key the other's.
	Since     time.Time
	Dialled   bool // Dialled is set if this relay has dialled.
	OnDemand  bool // it is closed when it is no longer used

	// AsDurable is set unless this relay's inbox survives a crash and the other's does not. Only
	// then may senders be told "stored" on its word.
	AsDurable bool

	// MoreDurable is set if the other relay's inbox survives a crash, and this one's does not.
	MoreDurable bool
}

// A Link is a connection to another relay after the handshake. Its methods require the mesh's
// lock unless they say otherwise.
type Link struct {
	LinkInfo
	Control *rate.Limiter // see ControlRate
	Traffic Traffic

	exec       *serial.Executor
	conn       Conn
	penalize   func(key crypto.PublicKey, points float64, what string)
	session    Session
	gossip     gossipState
	introducer introducerState
	heard      atomic.Int64 // when data last came, in nanoseconds since 1970

	lastUsed  time.Time
	peerLimit int  // peerLimit is the value of the other relay's LINK_LIMIT, or zero.
	retired   bool // another link with the same relay has taken over
	closing   bool
	closed    bool
}

// NewLink returns a link over conn. It reports misbehaviour of the other relay to penalize.
func NewLink(exec *serial.Executor, conn Conn, info LinkInfo, penalize func(key crypto.PublicKey, points float64, what string)) *Link {
	l := &Link{
		LinkInfo: info, Control: rate.NewLimiter(ControlRate, ControlBurst),
		exec: exec, conn: conn, penalize: penalize, lastUsed: info.Since,
		gossip: gossipState{suggestions: rate.NewLimiter(gossipRate, GossipBurst)},
	}
	l.Heard(info.Since)
	return l
}

// Dialler returns the key of the relay that opened the connection.
func (l *Link) Dialler() crypto.PublicKey {
	if l.Dialled {
		return l.Self
	}
	return l.Key
}

// Send queues a frame from this relay behind all earlier effects.
func (l *Link) Send(t frame.Type, payload []byte) {
	l.SendFrame(frame.Brep{Type: t, Sender: l.Self, Payload: payload})
}

// SendFrame is like Send for a frame whose sender may be another relay.
func (l *Link) SendFrame(f frame.Brep) {
	l.exec.Later(func() { l.Write(f.Append(nil)) })
}

// SendNodeInfo is like Send for NODE_INFO.
func (l *Link) SendNodeInfo(n frame.NodeInfo) {
	if payload, err := n.Append(nil); err == nil {
		l.Send(frame.TypeNodeInfo, payload)
	}
}

// Reply sends a frame from this relay at once, ahead of queued effects. It needs no lock.
func (l *Link) Reply(t frame.Type, payload []byte) {
	f := frame.Brep{Type: t, Sender: l.Self, Payload: payload}
	l.Write(f.Append(nil))
}

// Write sends an encoded frame at once. It needs no lock.
func (l *Link) Write(msg []byte) { l.conn.Reply(transport.Binary, msg) }

// Heard records that the other relay is alive. It needs no lock.
func (l *Link) Heard(now time.Time) { l.heard.Store(now.UnixNano()) }

// Touch records that the link is in use.
func (l *Link) Touch(now time.Time) { l.lastUsed = now }

// Ignore counts a frame that was dropped. It needs no lock.
func (l *Link) Ignore(what string) { l.conn.Ignored(what) }

// Penalize counts a violation against the other relay. See MaxPenalty.
func (l *Link) Penalize(points float64, what string) { l.penalize(l.Key, points, what) }

// Reject combines Ignore and Penalize. It takes the lock.
func (l *Link) Reject(points float64, what string) {
	l.Ignore(what)
	l.exec.Lock()
	defer l.exec.Unlock()
	l.Penalize(points, what)
}

// Wasted counts a frame that was of no use here, and reports whether the link is still within
// its rate for those.
func (l *Link) Wasted(now time.Time) (allowed bool) {
	if allowed = l.Control.AllowN(now, 1); !allowed {
		l.Penalize(1, "flood")
	}
	return allowed
}

// End queues the closing of the link.
func (l *Link) End(code relay.Code, reason string) {
	l.closing = true
	l.exec.Later(func() { l.conn.End(&relay.Refusal{Code: code, Reason: reason}) })
}

// Closed reports whether the connection has ended.
func (l *Link) Closed() bool { return l.closed }

// Accepts reports whether the other relay accepts a message of the given size.
func (l *Link) Accepts(size int) bool { return size <= max(MaxMessage, l.peerLimit) }

// HandleLimit handles LINK_LIMIT. It takes the lock.
func (l *Link) HandleLimit(payload []byte) error {
	if len(payload) != 4 {
		return frame.ErrMalformed
	}
	l.exec.Lock()
	defer l.exec.Unlock()
	l.peerLimit = int(min(binary.BigEndian.Uint32(payload), math.MaxInt32))
	return nil
}

// HandlePing handles PING. It takes the lock. The PONG is queued behind everything that we have
// decided to send, so it shows that the frames before the PING have been acted on.
func (l *Link) HandlePing(payload []byte) error {
	if len(payload) != 8 {
		return frame.ErrMalformed
	}
	l.exec.Lock()
	defer l.exec.Unlock()
	l.Send(frame.TypePong, bytes.Clone(payload))
	return nil
}

// ClosedAsIdle reports whether a link that ended with err was closed because one of the two
// relays no longer needed it.
func ClosedAsIdle(err error) bool {
	var r *relay.Refusal
	var ce *transport.CloseError
	return errors.As(err, &r) && r.Code == relay.CodeNone || errors.As(err, &ce) && ce.Code == transport.CloseNormal
}

// Dialect describes links to the server.
type Dialect struct{}

var errNoHandshake = errors.New("mesh: a link must begin with the brep handshake")

// Name returns "mesh".
func (Dialect) Name() string { return "mesh" }

// Limits returns the default limits of links.
func (Dialect) Limits() relay.DialectLimits {
	return relay.DialectLimits{
		MessageBytes: frame.EntryOverhead + MaxMessage,
		UnreadyBytes: 1 << 10,
		ReadyTimeout: 10 * time.Second,
		// The server counts messages to other relays as control frames. The window and the limit
		// on leased entries bound them.
		ControlBytes:     2*WindowBytes + 8<<20,
		InboxMessages:    10_000,
		InboxBytes:       64 << 20,
		InboxPerSender:   1_000,
		InboxSenderBytes: 32 << 20,
		InboxTTL:         7 * 24 * time.Hour,
	}
}

// NewSession fails: a connection becomes a link only through a handshake.
func (Dialect) NewSession(*relay.Port) (relay.Session, error) { return nil, errNoHandshake }

// Render appends a frame that was passed to Port.Offer, with the flags and ID of m.
func (Dialect) Render(buf []byte, _ uint8, m *relay.Message) (transport.Kind, []byte, error) {
	if len(m.Data) < frame.BrepHeaderSize {
		return transport.Binary, buf, relay.ErrUnfit
	}
	buf = append(buf, m.Data...)
	header := buf[len(buf)-len(m.Data):]
	header[frame.BrepFlagsOffset] = m.Flags
	copy(header[frame.BrepIDOffset:], m.ID[:])
	return transport.Binary, buf, nil
}
