package channels

import (
	"bytes"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

const (
	// LookupTimeout limits a lookup. Once some relay has the endpoint, the relay of the client's
	// primary session has at most HomeTimeout to say the same.
	LookupTimeout = 5 * time.Second
	HomeTimeout   = time.Second

	// Limits on the frames that wait for one lookup and for all. A lookup always holds its first
	// frame if that is small, so that a flood of records does not prevent dials.
	maxLookupBytes = 4 << 20
	maxHeldBytes   = 32 << 20
	smallFrame     = 2 << 10
)

// OPEN has lookups of its own, so that it cannot hold up the frames that have a route.
type lookupKey struct {
	target
	open bool
}

// A lookup asks other relays whether they have an endpoint, and holds the frames for it meanwhile.
type lookup struct {
	router *Router
	key    lookupKey
	number uint64

	held      []heldFrame
	heldBytes int

	locating   bool                      // Config.Locate has not answered yet
	home       crypto.PublicKey          // its answer, or zero
	unanswered map[crypto.PublicKey]bool // has a key for each relay that was asked or is being dialled
	holders    []crypto.PublicKey        // the relays that have the endpoint, best first
	timers     []func()                  // their cancel functions
}

type heldFrame struct {
	sender Port
	from   relay.Address
	data   []byte
}

// lookUp starts a lookup. It does not end before the lock has been released.
func (r *Router) lookUp(key lookupKey, now time.Time) *lookup {
	r.lastNumber++
	k := &lookup{router: r, key: key, number: r.lastNumber, locating: true, unanswered: make(map[crypto.PublicKey]bool)}
	r.lookups[key] = k
	k.finishAfter(LookupTimeout)
	for l := range r.cfg.Network.Links() {
		k.ask(l)
	}
	r.cfg.Locate(key.client, func(home *crypto.PublicKey) {
		r.cfg.Exec.Lock()
		defer r.cfg.Exec.Unlock()
		if r.lookups[key] == k {
			k.located(home, time.Now())
		}
	}, now)
	return k
}

// hold keeps a copy of m, if there is room.
func (k *lookup) hold(sender Port, m *relay.Message) {
	r, n := k.router, len(m.Data)
	if (k.heldBytes+n > maxLookupBytes || r.heldBytes+n > maxHeldBytes) && (len(k.held) > 0 || n > smallFrame) {
		sender.Ignored("channel frame during a lookup")
		return
	}
	k.held = append(k.held, heldFrame{sender, m.From, bytes.Clone(m.Data)})
	k.heldBytes += n
	r.heldBytes += n
}

func (k *lookup) finishAfter(d time.Duration) {
	k.timers = append(k.timers, k.router.cfg.Exec.After(d, func() { k.finish(time.Now()) }))
}

// ask sends the query over a link.
func (k *lookup) ask(l *peering.Link) {
	q := query{k.number, k.key}
	port := k.router.ports[l]
	k.unanswered[l.Key] = port != nil && port.Offer(linkMessage(frame.TypeEndpointQuery, l.Self, q.append(nil)), nil)
}

// located asks the relay of the client's primary session too, dialling it if necessary.
func (k *lookup) located(home *crypto.PublicKey, now time.Time) {
	cfg := k.router.cfg
	k.locating = false
	if home != nil && *home != cfg.Self {
		k.home = *home
		if _, asked := k.unanswered[k.home]; !asked {
			if l := cfg.Network.Link(k.home); l != nil {
				k.ask(l)
			} else {
				k.unanswered[k.home] = cfg.Network.Connect(k.home, now)
			}
		}
	}
	k.decide(now)
}

// answered takes the answer of a relay, if that was asked.
func (k *lookup) answered(relayKey crypto.PublicKey, holds bool, now time.Time) {
	if !k.unanswered[relayKey] {
		return
	}
	k.unanswered[relayKey] = false
	if holds {
		if k.holders = append(k.holders, relayKey); len(k.holders) == 1 {
			k.finishAfter(HomeTimeout)
		}
	}
	k.decide(now)
}

// decide finishes the lookup if no outstanding answer could change its result. An answer proves
// nothing, so the relay that the client has attached to is preferred.
func (k *lookup) decide(now time.Time) {
	if k.locating || k.unanswered[k.home] {
		return
	}
	if slices.Contains(k.holders, k.home) {
		k.holders[0] = k.home
	}
	for _, outstanding := range k.unanswered {
		if outstanding && len(k.holders) == 0 {
			return
		}
	}
	k.finish(now)
}

// finish sends the held frames to the best holder, or bounces them.
func (k *lookup) finish(now time.Time) {
	r := k.router
	delete(r.lookups, k.key)
	r.heldBytes -= k.heldBytes
	for _, cancel := range k.timers {
		cancel()
	}
	var link Port
	if len(k.holders) > 0 {
		link = r.use(k.holders[0], now)
	}
	switch {
	case k.key.open:
	case link != nil:
		r.learn(k.key.target, k.holders[0], now)
	default:
		r.missing.Put(k.key.target, struct{}{}, now.Add(missingTTL))
	}
	for _, h := range k.held {
		m := channelMessage(h.from, relay.Address{}, h.data)
		if link == nil || !link.Offer(&m, nil) {
			h.sender.Ignored("channel frame for no relay")
			f, _ := frame.DecodeBrep(h.data)
			bounce(h.sender, &f, relay.CodeNotHere)
		}
	}
	k.held = nil // Locate may refer to k for longer
}
