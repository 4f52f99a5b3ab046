// Package peering maintains a relay's links with other relays. It keeps the directory of relays,
// dials and admits them, exchanges their addresses, and closes links that are dead or idle. It
// knows nothing about clients or messages: a [Handler] gives the links their purpose.
//
// Methods require the mesh's lock (see package serial) unless they say otherwise.
package peering

import (
	"context"
	"encoding/binary"
	"iter"
	"log/slog"
	"maps"
	"net"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/mesh/internal/serial"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

const (
	// Tick is the interval at which CheckLinks and Maintain must be called.
	Tick = time.Second

	// IdleTimeout is how long a link that was dialled on demand stays open without being used.
	IdleTimeout = 60 * time.Second

	pingTicks      = 30
	silenceTimeout = 75 * time.Second
	retiredTimeout = 2 * time.Second
)

// A Handler is the layer above the links. Its methods are called with the lock held.
type Handler interface {
	// NewSession returns the session for a new link.
	NewSession(l *Link, p *relay.Port) Session

	// Unreachable is called when dialling a relay has failed. The frames that waited for the link
	// are lost.
	Unreachable(key crypto.PublicKey, now time.Time)
}

// A Session receives the frames of one link. Its Close method must call [Table.Remove].
type Session interface {
	relay.Session

	// Activate is called, with the lock held, if the link becomes the current one for its relay.
	Activate(now time.Time)

	// Check is called every tick, with the lock held. It reports whether the other relay has
	// stopped answering messages.
	Check(now time.Time) (stalled bool)
}

// A Peer is a relay that the operator has configured. Key is nil for trust on first use.
type Peer struct {
	Address string
	Key     *crypto.PublicKey
}

// AutoLink is mesh.AutoLink.
type AutoLink struct {
	Port uint16
	Dial func(ctx context.Context, address string, d *net.Dialer) (transport.Conn, error)
}

// A Config configures a Network. mesh.Config documents the fields that it shares.
type Config struct {
	Identity         *crypto.Identity
	Dial             func(ctx context.Context, address string, d *net.Dialer) (transport.Conn, error)
	Peers            []Peer
	Admit            func(crypto.PublicKey) bool
	Advertise        string
	PrivateAddresses bool
	AutoLink         *AutoLink
	Durable          bool
	Log              *slog.Logger

	// Serve serves a connection that was dialled, until it ends.
	Serve func(context.Context, transport.Conn, relay.Dialect) error

	MaxMessage int // the size of the largest message that this relay accepts
	Handler    Handler
	Watchers   Watchers
}

// A Network connects the types of this package. It opens and supervises links, and sends frames
// to relays by key.
type Network struct {
	Table      *Table
	Members    *Members
	Dialer     *Dialer
	Gossip     *Gossip
	Introducer *Introducer

	cfg       *Config
	exec      *serial.Executor
	self      crypto.PublicKey
	dir       *Directory
	screen    *screen
	history   *history
	admission *admission
	discovery *discovery
}

// New returns a Network without links.
func New(exec *serial.Executor, dir *Directory, cfg *Config) *Network {
	n := &Network{
		Table: newTable(dir), cfg: cfg, exec: exec, self: cfg.Identity.Public(), dir: dir,
		screen: newScreen(dir, cfg.PrivateAddresses, cfg.Advertise), history: newHistory(),
	}
	n.admission = &admission{self: n.self, admit: cfg.Admit, dir: dir, history: n.history, keyless: newKeylessPeers(cfg.Peers)}
	n.Members = &Members{self: n.self, dir: dir, links: n.Table, history: n.history, admission: n.admission}
	n.Gossip = &Gossip{dir: dir, screen: n.screen, links: n.Table, watchers: cfg.Watchers, exec: exec}
	n.Dialer = &Dialer{
		cfg: cfg, exec: exec, guard: guarded(cfg.PrivateAddresses),
		dir: dir, screen: n.screen, history: n.history, admission: n.admission, links: n.Table,
		establish: n.establish,
		demand:    rate.NewLimiter(demandRate, demandBurst),
		pending:   make(map[crypto.PublicKey][]frame.Brep),

		releaseWarnings: rate.Sometimes{Interval: time.Minute},
	}
	n.discovery = newDiscovery(n.Dialer)
	n.Introducer = &Introducer{cfg: cfg.AutoLink, discovery: n.discovery}
	return n
}

// Start begins to dial the configured peers.
func (n *Network) Start(now time.Time) {
	for _, p := range n.cfg.Peers {
		if p.Key != nil {
			n.dir.add(*p.Key, p.Address, Configured, n.self, now)
		}
		if n.cfg.Dial != nil {
			n.exec.Go(func() { n.Dialer.keepLinked(p) })
		}
	}
}

// Link returns the current link with a relay, or nil.
func (n *Network) Link(key crypto.PublicKey) *Link { return n.Table.Get(key) }

// Links returns the current links.
func (n *Network) Links() iter.Seq[*Link] { return maps.Values(n.Table.current) }

// Send sends a frame to a relay, dialling it if necessary. It returns false if the relay cannot
// be reached now.
func (n *Network) Send(to crypto.PublicKey, f frame.Brep, now time.Time) bool {
	l := n.Table.Get(to)
	if l == nil {
		return n.Dialer.enqueue(to, f, now)
	}
	l.Touch(now)
	l.SendFrame(f)
	return true
}

// Connect dials a relay on demand. It returns false if the relay cannot be reached now.
func (n *Network) Connect(key crypto.PublicKey, now time.Time) bool {
	return n.Dialer.Dial(key, true, now)
}

// Address returns the address of a relay, which may be this one, or "" if it is unknown.
func (n *Network) Address(key crypto.PublicKey) string {
	if key == n.self {
		return n.cfg.Advertise
	}
	return n.dir.address(key)
}

// Learn adds a relay to the directory, unless its address is invalid or has proved wrong. by is
// the source of the information.
func (n *Network) Learn(key crypto.PublicKey, address string, t Trust, by crypto.PublicKey, now time.Time) {
	n.screen.learn(key, address, t, by, now)
}

// Hint queues an address that a client has named for dialling, within that client's quota.
func (n *Network) Hint(client crypto.PublicKey, address string, now time.Time) {
	n.discovery.hint(client, address, now)
}

// Admits is called when a relay dials us, and reports whether a link with it would be accepted.
func (n *Network) Admits(key crypto.PublicKey, now time.Time) bool {
	n.admission.keyless.redial()
	return n.admission.allows(key, now)
}

// Excludes reports whether the operator wants no link with a relay. It does not while the relay could be a peer whose key
// is unknown.
func (n *Network) Excludes(key crypto.PublicKey) bool {
	for address, p := range n.admission.keyless {
		if p.presented == (crypto.PublicKey{}) && n.dir.verifiedAt(address) == nil {
			return false
		}
	}
	return !n.admission.wanted(key)
}

// Accept turns an incoming connection into a link. It must be called by the session of p.
func (n *Network) Accept(p *relay.Port, peer handshake.Peer) error {
	return n.establish(p, peer.Key, peer.Features, nil)
}

// NotAdmitted returns the error with which the connection of a relay is refused.
func NotAdmitted() error {
	return &relay.Refusal{Code: relay.CodeDenied, Reason: "no link with this relay"}
}

// establish turns a connection into a link. o is nil if the other relay dialled.
func (n *Network) establish(p *relay.Port, key crypto.PublicKey, features uint32, o *outgoing) error {
	if !n.exec.Running() {
		return NotAdmitted()
	}
	now := time.Now()
	if o != nil && o.keyless {
		n.dir.add(key, o.address, Configured, n.self, now) // trust on first use
		n.cfg.Log.Info("mesh: linked with a peer, whose key is trusted from now on", "address", o.address, "key", key.String())
	}
	if !n.admission.allows(key, now) {
		return NotAdmitted()
	}
	l := NewLink(n.exec, p, LinkInfo{
		Self: n.self, Key: key, Since: now, Dialled: o != nil, OnDemand: o != nil && o.onDemand,
		AsDurable:   features&handshake.FeatureDurable != 0 || !n.cfg.Durable,
		MoreDurable: features&handshake.FeatureDurable != 0 && !n.cfg.Durable,
	}, n.penalize)
	l.session = n.cfg.Handler.NewSession(l, p)
	p.Become(Dialect{}, l.session)
	if !n.Table.add(l, now) {
		return nil
	}
	if n.cfg.MaxMessage > MaxMessage {
		l.Send(frame.TypeLinkLimit, binary.BigEndian.AppendUint32(nil, uint32(n.cfg.MaxMessage)))
	}
	for _, f := range n.Dialer.linked(key) {
		l.SendFrame(f)
	}
	n.Gossip.greet(l)
	n.Introducer.greet(l, p.RemoteAddr())
	if o != nil && o.introduced {
		n.cfg.Log.Info("mesh: linked with a relay that a peer has introduced", "address", o.address, "key", key.String())
	} else if o != nil {
		n.Learn(key, o.address, Verified, key, now)
	}
	l.session.Activate(now)
	return nil
}

// penalize counts a violation against a relay, and closes its links if that bans it.
func (n *Network) penalize(key crypto.PublicKey, points float64, what string) {
	if !n.history.penalize(key, points, time.Now()) {
		return
	}
	n.cfg.Log.Warn("mesh: a relay misbehaves and is disconnected for ten minutes", "relay", key, "last", what)
	for l := range n.Table.All() {
		if l.Key == key {
			l.End(relay.CodeDenied, "misbehaviour")
		}
	}
}

// CheckLinks closes the links that are no longer admitted, dead, idle or retired, and sends
// keepalives. tick counts the calls.
func (n *Network) CheckLinks(tick uint64, now time.Time) {
	for l := range n.Table.All() {
		if read, _ := l.conn.Progress(); l.Traffic.observe(read, now) {
			l.Heard(now)
		}
		switch stalled, idle := l.session.Check(now), now.Sub(l.lastUsed); {
		case !n.admission.wanted(l.Key):
			l.End(relay.CodeDenied, "no link with this relay any more")
		case now.UnixNano()-l.heard.Load() > silenceTimeout.Nanoseconds():
			l.End(relay.CodeGoingAway, "nothing heard for too long")
		case stalled:
			l.End(relay.CodeOverloaded, "no receipts")
		case l.Traffic.Unanswered > 0 || l.Traffic.Owed > 0:
		case l.retired && idle > retiredTimeout:
			l.End(relay.CodeReplaced, "there is another link")
		case l.OnDemand && idle > IdleTimeout:
			l.End(relay.CodeNone, "not used")
		}
		if tick%pingTicks == 0 {
			l.Send(frame.TypePing, make([]byte, 8))
		}
	}
}

// Maintain looks for new relays and ages the history of known ones. tick counts the calls.
func (n *Network) Maintain(tick uint64, now time.Time) {
	if tick%5 == 0 {
		n.discovery.run(now)
	}
	n.Introducer.sendLists(tick%10 == 0)
	if tick%30 == 0 {
		n.Gossip.requestLists()
		n.history.forgive(now, n.Dialer.dialling)
	}
}
