package relay

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/internal/latch"
	"github.com/sotto-relay/sotto/relay/internal/admit"
	"github.com/sotto-relay/sotto/relay/internal/clustered"
	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/fanout"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/transport"
)

// A Port is the server's side of one connection, through which a [Session] uses the relay.
//
// Reply, End, Ignored, Info, Lead, Limits, Load, Log, Offer, Online, Queued, RemoteAddr, Shared,
// Source, State, Unproven, Credit and Prove may be called from any goroutine. Claim, Ready
// and SetForm may be called only from NewSession and Receive. All other methods may be
// called only from the calls that the server serializes: NewSession, Receive, Close and
// functions passed to After.
type Port struct {
	// Constant.
	server   *Server
	conn     transport.Conn
	identity *identity
	source   netip.Prefix
	gate     *admit.Gate     // gate is the gate that admitted the connection.
	ctx      context.Context // done when the connection begins to end
	cancel   context.CancelFunc
	portHandle

	// Changed only by the serialized calls.
	binding *binding
	session Session
	login   login
	origin  delivery.Origin // origin is the origin of the messages that the session sends.

	// The parts. Each has its own locks.
	calls     serializer
	reader    reader
	queue     sendq.Queue
	flusher   sendq.Flusher // flushes the queues that this connection pushes to
	recipient delivery.Session
	fanout    *fanoutParts       // nil until they are needed
	clustered *clustered.Session // nil without a Cluster
	auth      *authentication    // nil without Server.Authenticate

	x25519Key atomic.Pointer[[32]byte] // x25519Key is the key that the session has proven to hold, or nil.

	ending atomic.Bool
	muted  atomic.Bool // replies are dropped until the session is closed; see consultFor
	ended  latch.Latch // set when the connection has ended
	err    error       // why it did; written before ended is set
}

func newPort(s *Server, c transport.Conn, b *binding, id *identity, source netip.Prefix, gate *admit.Gate, parts *clustered.Parts) *Port {
	p := &Port{server: s, conn: c, identity: id, source: source, gate: gate, binding: b}
	p.portHandle = host.NewPortHandle(hostConn{p.events()})
	p.ctx, p.cancel = context.WithCancel(hostContext(c))
	p.login.token, _ = c.Value(transport.TokenKey).(string)
	p.queue.Init(c, &b.queue, p.events())
	p.recipient.Init(s.router, p.events(), &p.queue, &p.flusher)
	p.recipient.Quota = &b.quota
	p.origin = delivery.Origin{Sender: p.events(), Flusher: &p.flusher, Quota: &b.quota}
	if parts != nil {
		p.clustered = &clustered.Session{Parts: parts, Opened: id.opened, Recipient: &p.recipient, Member: p.member()}
		p.clustered.Waiter = p.events()
	}
	if s.Authenticate != nil {
		p.auth = &authentication{port: p, hook: s.Authenticate, permit: &id.permit}
	}
	p.reader.init(p)
	return p
}

// fanoutParts are made by the first serialized call that needs them. Many sessions never do.
type fanoutParts struct {
	member    fanout.Member
	publisher fanout.Publisher
}

func (p *Port) member() *fanout.Member       { return &p.fanoutParts().member }
func (p *Port) publisher() *fanout.Publisher { return &p.fanoutParts().publisher }

func (p *Port) fanoutParts() *fanoutParts {
	if p.fanout == nil {
		p.fanout = &fanoutParts{
			fanout.Member{Conn: p.events(), Queue: &p.queue, Flusher: &p.flusher, Limits: &p.binding.fanout},
			fanout.Publisher{Ledger: &p.server.ledger, Flusher: &p.flusher, Conn: p.events(), Meter: p.binding.meter},
		}
	}
	return p.fanout
}

// Ready marks the dialect's handshake as complete. It cancels the ReadyTimeout and raises
// the read limit from UnreadyBytes to MessageBytes (see [DialectLimits]). Claim calls it
// implicitly.
//
// On a private relay, a session without an address is authenticated now, by the token of its connection
// or of [Port.Renew]. If that fails, the connection ends, and the session receives nothing more.
func (p *Port) Ready() {
	if p.auth != nil && !p.reader.ready && p.auth.permit.Load() == nil {
		if err := p.auth.present(Credentials{Token: p.login.token}); err != nil {
			p.muted.Store(true)
			p.login.refused = err
			p.End(err)
			return
		}
	}
	p.reader.setReady()
}

// Become switches the connection to another dialect, with that dialect's limits and the
// given session, and marks it as ready. The previous session's Close is not called. Only the
// session itself may call Become, once, and in place of Ready and Claim. It is meant for links with other
// relays, and does not call Server.Authenticate.
func (p *Port) Become(d Dialect, session Session) {
	b := p.server.bind(d)
	p.binding, p.session = b, session
	p.queue.SetConfig(&b.queue)
	p.recipient.Quota, p.origin.Quota, p.member().Limits = &b.quota, &b.quota, &b.fanout
	p.reader.rates, p.publisher().Meter = b.newRates(), b.meter
	p.reader.budget.MarkLink()
	p.reader.setReady()
}

// Address returns the claimed address; zero if there is none.
func (p *Port) Address() Address {
	a, _ := p.recipient.Address()
	return a
}

// SetForm sets the form passed to Dialect.Render for this session. It must be called before
// Claim, Join and Subscribe.
func (p *Port) SetForm(form uint8) { p.queue.SetForm(form) }

// Unproven marks the peer's network address as unvalidated, to prevent traffic
// amplification. Until Prove is called, the peer is sent nothing from the inbox, and at most
// credit bytes of other data. Anything more is stored if possible, and otherwise dropped.
func (p *Port) Unproven(credit int) { p.setCredit(true, credit) }

// Credit allows n more bytes to be sent to an unproven peer.
func (p *Port) Credit(n int) { p.queue.AddCredit(n) }

// Prove lifts the restrictions of [Port.Unproven].
func (p *Port) Prove() { p.setCredit(false, 0) }

func (p *Port) setCredit(unproven bool, credit int) {
	p.queue.SetCredit(unproven, credit)
	p.server.backend.claims.setUnproven(p, unproven)
}

// Reply queues a copy of msg for the peer, without blocking. If queued replies exceed
// ControlBytes, the connection is closed. Replies made while it is closing may be lost.
func (p *Port) Reply(k transport.Kind, msg []byte) { p.reply(k, msg, &p.flusher) }

func (p *Port) reply(k transport.Kind, msg []byte, f *sendq.Flusher) {
	if p.muted.Load() {
		return
	}
	switch p.queue.PushControl(k, msg) {
	case sendq.NeedsFlush:
		f.Schedule(&p.queue)
	case sendq.Full:
		p.Limited("ControlBytes")
		p.End(&Refusal{Code: CodeOverloaded, Reason: "too many unread replies"})
	case sendq.NoCredit:
		p.Ignored("reply to an unproven peer")
	}
}

// After calls f after d, serialized with the session's other calls, unless the connection
// has ended. Like After itself, cancel may be called only from those calls.
func (p *Port) After(d time.Duration, f func()) (cancel func()) { return p.calls.after(d, f) }

// Ignored counts discarded input in Stats.Ignored. what must come from a fixed set of
// labels, such as "unknown type".
func (p *Port) Ignored(what string) { p.server.counters.ignore(p.binding.dialect.Name() + ": " + what) }

// Limited reports to Server.OnLimit that a limit has refused or delayed something on this
// connection. Dialects call it for their own limits, with the name of the field that sets
// the limit. It may be called from any goroutine.
func (p *Port) Limited(limit string) { p.server.limited(p.identity.dialect, limit) }

// Info describes the connection.
func (p *Port) Info() ConnInfo { return p.identity.info() }

// Online reports whether any session has the address a. In a cluster it may wait for the database.
func (p *Port) Online(a Address) bool { return p.server.online(a) }

// RemoteAddr is the peer's address.
func (p *Port) RemoteAddr() net.Addr { return p.conn.RemoteAddr() }

// Log returns the server's logger.
func (p *Port) Log() *slog.Logger { return p.server.log }

// Source returns the [Source] of the peer's address. For datagrams from a trusted proxy, it is a prefix in 100::/8 that
// stands for the proxy's address and port.
func (p *Port) Source() netip.Prefix { return p.source }

// Shared returns the value that all sessions of the server share under key, calling create
// if there is none. Concurrent callers may each call create, but all get the same value. The
// key must be comparable. See also [Follower] and [Screener]. A server that loses its cluster
// discards the values, after all sessions have ended.
func (p *Port) Shared(key any, create func() any) any { return p.server.sharedValue(key, create) }

func (s *Server) sharedValue(key any, create func() any) any {
	v, ok := s.shared.Load(key)
	if !ok {
		v, _ = s.shared.LoadOrStore(key, create())
	}
	return v
}

// State returns the server's state store.
func (p *Port) State() State { return p.server.State }

// Limits returns the limits of the session's dialect.
func (p *Port) Limits() DialectLimits { return p.binding.limits }

// Load returns the server's load tier.
func (p *Port) Load() Tier { return p.server.Load() }

// Progress returns the bytes that the connection has read and written, or zeros if it is not a
// transport.Progresser. It may be called from any goroutine.
func (p *Port) Progress() (read, written int64) { return deadline.Progress(p.conn) }

// Waiting returns the size of the messages that are queued for the peer and have not been written yet.
func (p *Port) Waiting() int { return p.queue.Status().Bytes }

// Paused reports whether the server has stopped reading because the connection is over its
// rate. A session must not take that for silence of its peer.
func (p *Port) Paused() bool { return p.reader.rates.Overdrawn() }
