package handoff

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

// exclusionTTL lasts for a query of the linked relays, and until the next lookup is due.
const exclusionTTL = locate.QueryTimeout + locate.MissingTTL + peering.Tick

// refusedAsExcluded is the outcome of a message that could never reach its recipient from here.
var refusedAsExcluded = relay.Outcome{
	Code:   relay.CodeDenied,
	Reason: "the recipient is at a relay that this relay does not admit; ask the operators to link the two",
}

// exclusions holds the clients that were just found attached to a relay which the operator does not admit.
type exclusions struct {
	cfg      *Config
	clients  *ttlcache.Cache[crypto.PublicKey, struct{}]
	warnings rate.Sometimes
}

func newExclusions(cfg *Config) *exclusions {
	clients := ttlcache.New[crypto.PublicKey, struct{}](peering.LookupBurst)
	return &exclusions{cfg, clients, rate.Sometimes{Interval: time.Minute}}
}

func (x *exclusions) add(client, relayKey crypto.PublicKey, now time.Time) {
	x.clients.Put(client, struct{}{}, now.Add(exclusionTTL))
	x.warnings.Do(func() {
		x.cfg.Log.Warn("mesh: refusing messages for a client of a relay that is not admitted; both relays must admit each other",
			"relay", relayKey.String())
	})
}

func (x *exclusions) has(client crypto.PublicKey) bool {
	return x.clients.Len() > 0 && x.clients.Has(client, time.Now()) && !x.cfg.online(client)
}

// refuses reports whether a message is refused instead of being stored. A sender that cannot be told keeps the chance that its
// recipient comes here.
func (x *exclusions) refuses(it *item) bool { return it.Form != frame.FormLegacy && x.has(it.to) }
