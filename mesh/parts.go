package mesh

import (
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/mesh/internal/cards"
	"github.com/sotto-relay/sotto/mesh/internal/channels"
	"github.com/sotto-relay/sotto/mesh/internal/handoff"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/mesh/internal/serial"
	"github.com/sotto-relay/sotto/relay"
)

// parts holds the layers of a running mesh, and passes the events of links to them. It implements
// peering.Handler. Its methods require the mesh's lock.
type parts struct {
	exec      *serial.Executor
	server    *relay.Server
	directory *peering.Directory
	net       *peering.Network
	locate    *locate.Parts
	handoff   *handoff.Parts
	cards     *cards.Exchange
	channels  *channels.Router
}

func newParts(cfg *Config, exec *serial.Executor, srv *relay.Server, saved *savedState, watchers peering.Watchers) *parts {
	p := &parts{exec: exec, server: srv, directory: saved.directory}
	self := cfg.Identity.Public()
	maxMessage := srv.Limits.ForDialect(peering.Dialect{}).MessageBytes - frame.EntryOverhead
	peers := make([]peering.Peer, len(cfg.Peers))
	for i, peer := range cfg.Peers {
		peers[i] = peering.Peer(peer)
	}
	p.net = peering.New(exec, saved.directory, &peering.Config{
		Identity: cfg.Identity, Dial: cfg.Dial, Peers: peers, Admit: cfg.Admission.Admit,
		Advertise: cfg.Advertise, PrivateAddresses: cfg.PrivateAddresses, Log: cfg.Logger,
		AutoLink: (*peering.AutoLink)(cfg.AutoLink),
		Durable:  inbox.IsDurable(srv.Inbox, cfg.Durable),
		Serve:    srv.ServeConn, MaxMessage: maxMessage, Handler: p, Watchers: watchers,
	})
	handoffConfig := &handoff.Config{
		Self: self, Exec: exec, Network: p.net, Server: srv, Inbox: srv.Inbox, Log: cfg.Logger,
		SealedOnly: cfg.SealedOnly, MaxMessage: maxMessage,
	}
	fetcher := handoff.NewFetcher(handoffConfig)
	p.locate = locate.New(&locate.Config{
		Self: self, Exec: exec, Network: p.net, Members: p.net.Members, Server: srv,
		Fetcher: fetcher, Attested: saved.attested,
	})
	p.handoff = handoff.New(handoffConfig, p.locate, fetcher)
	p.cards = cards.New(self, exec, p.net, p.net.Members, saved.copies)
	p.channels = channels.New(&channels.Config{
		Self: self, Exec: exec, Network: p.net, Budget: p.locate.Budget, Bound: srv.Bound, Locate: p.handoff.Router.Find,
	})
	return p
}

// tick does the periodic work: first timeouts, then announcements and upkeep.
func (p *parts) tick(tick uint64, now time.Time) {
	p.net.CheckLinks(tick, now)
	p.locate.Finder.Expire(now)
	p.handoff.Router.Expire(now)
	p.cards.Expire(now)
	p.locate.Tick(tick, now)
	p.net.Maintain(tick, now)
	p.handoff.Tick(tick, now)
	p.channels.Sweep(now)
}

// stop ends all pending work, after the executor has been stopped.
func (p *parts) stop(now time.Time) {
	for l := range p.net.Table.All() {
		l.End(relay.CodeGoingAway, "the relay is going away")
	}
	p.channels.Stop(now)
	p.handoff.Router.Stop(now)
	p.cards.Expire(now)
}

func (p *parts) NewSession(l *peering.Link, port *relay.Port) peering.Session {
	return &session{
		parts: p, link: l,
		out:      p.handoff.Router.Outbound(l),
		in:       p.handoff.NewInbound(l, port),
		leases:   p.handoff.Lender.NewLeases(l),
		cards:    p.cards.NewReceiver(l, port.State()),
		channels: p.channels.NewReceiver(l, port),
	}
}

// linkUp sends what has waited for a link with a relay.
func (p *parts) linkUp(l *peering.Link, now time.Time) {
	p.handoff.Receipts.LinkUp(l, now)
	p.handoff.Fetcher.LinkUp(l, now)
	p.handoff.Router.LinkUp(l, now)
	p.channels.LinkUp(l, now)
}

func (p *parts) Unreachable(key crypto.PublicKey, now time.Time) {
	p.stopWaiting(key, now)
	p.sendAgain(key)
}

// stopWaiting gives up on the answers of a relay.
func (p *parts) stopWaiting(key crypto.PublicKey, now time.Time) {
	p.cards.Skip(key, now)
	p.channels.Unreachable(key, now)
	p.handoff.Router.Unreachable(key, now) // first, since the finder can start waits for a link
	p.locate.Finder.Unreachable(key, now)
}

// sendAgain schedules the announcements and requests that a relay may have lost.
func (p *parts) sendAgain(key crypto.PublicKey) {
	p.locate.Announcer.Forget(key)
	p.handoff.Fetcher.Lost(key)
}
