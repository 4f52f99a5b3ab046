package peering

import (
	"math/rand/v2"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/ttlcache"
)

const (
	// TargetLinks is how many permanent links a relay tries to have.
	TargetLinks = 32

	// DiscoveryRate (per second) and DiscoveryBurst limit the dials to relays that others named.
	DiscoveryRate  = 2
	DiscoveryBurst = 10

	maxHints       = 64 // This many hints can wait to be dialled.
	hintsPerClient = 4  // A client may give this many hints in each hintPeriod.
	hintPeriod     = time.Hour
)

// A discovery chooses which of the relays that others have named to dial.
type discovery struct {
	dialer  *Dialer
	dir     *Directory
	screen  *screen
	history *history
	links   *Table

	budget   *rate.Limiter
	hints    []string                               // addresses from clients, not dialled yet
	byClient *ttlcache.Cache[crypto.PublicKey, int] // number of recent hints
	hinted   *ttlcache.Cache[string, struct{}]      // addresses of recent hints
}

func newDiscovery(d *Dialer) *discovery {
	return &discovery{
		dialer: d, dir: d.dir, screen: d.screen, history: d.history, links: d.links,
		budget:   rate.NewLimiter(DiscoveryRate, DiscoveryBurst),
		byClient: ttlcache.New[crypto.PublicKey, int](10_000),
		hinted:   ttlcache.New[string, struct{}](10_000),
	}
}

// hint queues an address that a client has named.
func (d *discovery) hint(client crypto.PublicKey, address string, now time.Time) {
	n, _ := d.byClient.Get(client, now)
	switch {
	case n >= hintsPerClient, len(d.hints) >= maxHints, d.hinted.Has(address, now):
	case address == d.screen.advertise, d.screen.isOwn(address, now):
	case !d.screen.valid(address), d.dir.verifiedAt(address) != nil:
	default:
		d.byClient.Put(client, n+1, now.Add(hintPeriod))
		d.hinted.Put(address, struct{}{}, now.Add(hintPeriod))
		d.hints = append(d.hints, address)
	}
}

// run dials relays from the directory while there are too few links, and then hints. It also
// retries relays that have failed: otherwise others would count them as members and we would not.
func (d *discovery) run(now time.Time) {
	permanent := 0
	for _, l := range d.links.current {
		if !l.OnDemand {
			permanent++
		}
	}
	for _, i := range rand.Perm(len(d.dir.keys)) {
		if d.budget.TokensAt(now) < 1 {
			return
		}
		key, enough := d.dir.keys[i], permanent >= TargetLinks
		switch failures := d.history.get(key).failures; {
		case d.links.Get(key) != nil, d.dir.is(key, Configured), d.dialer.dialling(key):
		case enough && (failures == 0 || failures >= deadAfter):
		case d.dialer.Dial(key, enough, now):
			d.budget.AllowN(now, 1)
			if !enough {
				permanent++
			}
		}
	}
	for len(d.hints) > 0 && d.dialer.cfg.Dial != nil && d.budget.AllowN(now, 1) {
		d.dialer.start(&outgoing{dialer: d.dialer, address: d.hints[0], onDemand: true})
		d.hints = d.hints[1:]
	}
}
