// Package locate finds out at which relay a client is connected and which relays hold mail for it
// (spec mesh.md, "Where is a client"). It announces this relay's clients and mail to their owners,
// keeps such announcements as an owner, and looks up clients. It never sees a message.
//
// Methods require the mesh's lock (see package serial), except those whose names begin with
// Handle: they decode and verify a frame first, and then take the lock themselves.
//
// Owners are chosen from the linked relays and from those in the directory that have not been
// unreachable three times in a row. A restarted owner has forgotten everything, so each relay repeats
// its announcements to every owner once in ten minutes, unless the two have been linked all that time.
package locate

import (
	"iter"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/mesh/internal/serial"
	"github.com/sotto-relay/sotto/relay"
)

// Network is the part of peering.Network that this package uses.
type Network interface {
	Link(key crypto.PublicKey) *peering.Link
	Links() iter.Seq[*peering.Link]
	Send(to crypto.PublicKey, f frame.Brep, now time.Time) bool
	Address(key crypto.PublicKey) string
	Learn(key crypto.PublicKey, address string, t peering.Trust, by crypto.PublicKey, now time.Time)
}

// Members is the set of relays from which owners are chosen. See peering.Members.
type Members interface {
	Keys() []crypto.PublicKey
	Version() uint64
	Refresh()
}

// Server tells which local clients are connected and which have mail. *relay.Server implements it.
type Server interface {
	HasReceiver(relay.Address) bool
	Waiting(relay.Address) bool
}

// A Fetcher fetches the mail of clients that are connected to this relay.
type Fetcher interface {
	// Fetch is called when a relay is said to hold mail for the client of a.
	Fetch(a *Attachment, holder crypto.PublicKey, now time.Time)

	// Claim is called instead for a client that is connected here, and is not known to attach.
	Claim(client, holder crypto.PublicKey, now time.Time)

	// Renew is called with each new attachment of a client.
	Renew(a *Attachment, now time.Time)

	// Cancel is called when a client is no longer here.
	Cancel(client crypto.PublicKey)
}

// A Config names what the types of this package work with. All fields are required.
type Config struct {
	Self     crypto.PublicKey
	Exec     *serial.Executor
	Network  Network
	Members  Members
	Server   Server
	Fetcher  Fetcher
	Attested *Attested
}

// Parts holds the types of this package, connected to one another.
type Parts struct {
	Attested   *Attested
	Cache      *Cache
	Registry   *Registry
	Finder     *Finder
	Presence   *Presence
	Rendezvous *Rendezvous
	Holdings   *Holdings
	Announcer  *Announcer

	// Budget limits the lookups and announcements of mail that this relay starts.
	Budget *rate.Limiter
}

// New creates the parts.
func New(cfg *Config) *Parts {
	p := &Parts{
		Attested: cfg.Attested, Cache: newCache(), Registry: newRegistry(cfg.Self),
		Announcer: &Announcer{self: cfg.Self, net: cfg.Network, members: cfg.Members},
		Budget:    rate.NewLimiter(peering.LookupRate, peering.LookupBurst),
	}
	p.Finder = &Finder{
		cfg: cfg, cache: p.Cache, registry: p.Registry,
		lookups: make(map[crypto.PublicKey]*lookup), queries: make(map[*peering.Link]*openQueries),
	}
	p.Presence = &Presence{cfg: cfg, registry: p.Registry, announcer: p.Announcer, clients: make(map[crypto.PublicKey]*attachedClient)}
	p.Rendezvous = &Rendezvous{cfg: cfg, registry: p.Registry, cache: p.Cache, finder: p.Finder, presence: p.Presence}
	p.Holdings = &Holdings{
		cfg: cfg, cache: p.Cache, budget: p.Budget, announcer: p.Announcer, rendezvous: p.Rendezvous,
		clients: make(map[crypto.PublicKey]*holding), renewed: time.Now().Round(0),
	}
	p.Announcer.sources = []source{p.Presence, p.Holdings}
	return p
}

// Tick repeats announcements and removes what has expired. tick counts the calls, which are
// peering.Tick apart.
func (p *Parts) Tick(tick uint64, now time.Time) {
	p.Announcer.tick(tick, now)
	p.Holdings.prune()
	p.Holdings.renew(now)
	if tick%30 == 0 {
		p.Registry.sweep(now)
		p.Cache.entries.Sweep(now)
	}
}

// AddressOf returns the server's address for a client.
func AddressOf(client crypto.PublicKey) relay.Address {
	return relay.Address{Realm: relay.RealmBrep, Name: string(client[:])}
}

// ClientOf is the inverse of AddressOf. ok is false for any other address.
func ClientOf(a relay.Address) (client crypto.PublicKey, ok bool) {
	if a.Realm != relay.RealmBrep || len(a.Name) != len(client) {
		return client, false
	}
	return crypto.PublicKey([]byte(a.Name)), true
}
