// Package handoff moves messages between relays (spec mesh.md). It forwards a message to the relay
// where its recipient is, delivers the messages that other relays forward, routes receipts and
// replies back, and transfers stored mail to the relay where its recipient has logged in.
//
// Methods require the mesh's lock (see package serial), except those whose names begin with
// Handle: they decode and verify a frame first, and then take the lock themselves.
//
// # Choices that the specification leaves open
//
//   - A link that has had receipts outstanding for 10 s, plus the time to transfer the messages,
//     without getting any is closed, which returns all of them in order. A timeout for each message
//     would let some overtake others.
//   - Messages that find the window of a link full wait for receipts. When too many wait, or for too
//     long, those already on the way to that recipient are recalled first, and all are stored in order.
//   - A FETCH stays open until as many entries as it asked for have been sent, or its attachment ends,
//     so mail that arrives meanwhile follows. ENTRY numbers are local to the link.
//   - A client that moves while its mail is on two relays may get the two parts in either order.
//   - The only calls of the inbox under the mesh's lock are Lease and Release, which must not race with
//     a login.
package handoff

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/mesh/internal/serial"
	"github.com/sotto-relay/sotto/relay"
)

const (
	// RecentTTL is how long a message is remembered to recognise duplicates and to route replies.
	RecentTTL = 10 * time.Minute

	maxRemembered = 1 << 17 // messages in each cache
	maxSources    = 8       // relays in one route for receipts or replies
)

// Network is the part of peering.Network that this package uses.
type Network interface {
	Link(key crypto.PublicKey) *peering.Link
	Send(to crypto.PublicKey, f frame.Brep, now time.Time) bool
	Connect(key crypto.PublicKey, now time.Time) bool
	Excludes(key crypto.PublicKey) bool
}

// Server is the part of *relay.Server that this package uses.
type Server interface {
	HasReceiver(relay.Address) bool
	Wanted(*inbox.Entry) bool
	Waiting(relay.Address) bool
	Tell(relay.Address, relay.Notice)
	Flush(relay.Address)
	Remove(ctx context.Context, to relay.Address, seqs ...uint64) (int, error)
}

// A Config names what the types of this package work with. Only Inbox may be nil.
type Config struct {
	Self       crypto.PublicKey
	Exec       *serial.Executor
	Network    Network
	Server     Server
	Inbox      inbox.Store
	Log        *slog.Logger
	SealedOnly bool // refuse unencrypted messages
	MaxMessage int  // the size of the largest message that this relay accepts
}

func (c *Config) online(client crypto.PublicKey) bool {
	return c.Server.HasReceiver(locate.AddressOf(client))
}

// Parts holds the types of this package that all links share, connected to one another.
type Parts struct {
	Router   *Router
	Receipts *ReceiptRoutes
	Replies  *ReplyRoutes
	Lender   *Lender
	Fetcher  *Fetcher
	Borrowed *Borrowed

	cfg        *Config
	arrivals   *arrivals
	departures *departures
}

// New creates the parts. fetcher must be the one that loc was created with.
func New(cfg *Config, loc *locate.Parts, fetcher *Fetcher) *Parts {
	p := &Parts{
		cfg: cfg, arrivals: newArrivals(), departures: newDepartures(cfg),
		Fetcher: fetcher, Replies: newReplyRoutes(cfg),
	}
	p.Borrowed = newBorrowed(cfg)
	p.Lender = &Lender{
		cfg: cfg, holdings: loc.Holdings, registry: loc.Registry, attested: loc.Attested,
		arrivals: p.arrivals, departures: p.departures, borrowed: p.Borrowed, current: make(map[crypto.PublicKey]*transfer),
	}
	p.Router = newRouter(cfg, loc, p.departures)
	p.Receipts = newReceiptRoutes(cfg, p.arrivals, p.Router.findAttached)
	return p
}

// NewInbound returns the receiving side of a link.
func (p *Parts) NewInbound(l *peering.Link, port Port) *Inbound {
	return &Inbound{
		cfg: p.cfg, link: l, port: port, borrowed: p.Borrowed,
		arrivals: p.arrivals, receipts: p.Receipts, replies: p.Replies, fetcher: p.Fetcher,
	}
}

// Tick repeats failed fetches and removes what has expired. tick counts the calls, which are
// peering.Tick apart.
func (p *Parts) Tick(tick uint64, now time.Time) {
	p.Borrowed.sweep(now)
	if tick%5 == 0 {
		p.Fetcher.retry(now)
	}
	if tick%30 == 0 {
		p.arrivals.recent.Sweep(now)
		p.Replies.routes.Sweep(now)
		p.Receipts.sweep(now)
		p.departures.sweep(now)
	}
}

// A messageKey identifies a message on a link.
type messageKey struct {
	sender crypto.PublicKey
	id     relay.ID
}

// hasID reports whether the message has an ID. One without gets no receipt.
func (k messageKey) hasID() bool { return k.id != relay.ID{} }

// A deliveryKey identifies a message together with its recipient.
type deliveryKey struct {
	messageKey
	to crypto.PublicKey
}

// deliveryOf returns the key of a message frame, whose payload must begin with its recipient.
func deliveryOf(f *frame.Brep) deliveryKey {
	return deliveryKey{messageKey{f.Sender, f.ID}, crypto.PublicKey(f.Payload)}
}

// A flow is a sender and a recipient: the scope within which messages are ordered.
type flow struct{ from, to crypto.PublicKey }

// oneHop is the unit of the hop count in the flags of a frame.
const oneHop = 1 << 4

func atHopLimit(flags uint8) bool { return flags&frame.FlagHops == frame.FlagHops }

// withHeader returns a copy of a frame with the given flags and ID.
func withHeader(data []byte, flags uint8, id relay.ID) []byte {
	b := slices.Clone(data)
	b[frame.BrepFlagsOffset] = flags
	copy(b[frame.BrepIDOffset:], id[:])
	return b
}
