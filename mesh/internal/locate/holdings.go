package locate

import (
	"iter"
	"maps"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
)

// prunedPerTick is how many clients are checked in each tick for whether they still have mail.
const prunedPerTick = 20

// renewAfter is the time after which mail is announced again, since it can wait for much longer than owners remember it.
const renewAfter = holderTTL / 3

// Holdings holds the absent clients that have mail at this relay, and announces that mail.
type Holdings struct {
	cfg        *Config
	cache      *Cache
	budget     *rate.Limiter
	announcer  *Announcer
	rendezvous *Rendezvous
	clients    map[crypto.PublicKey]*holding
	renewed    time.Time
}

type holding struct {
	told     relaySet // owners, and relays where the client was seen
	fetching bool     // a relay is fetching the mail
}

// Len returns the number of clients.
func (h *Holdings) Len() int { return len(h.clients) }

// Has reports whether there is mail for a client.
func (h *Holdings) Has(client crypto.PublicKey) bool { return h.clients[client] != nil }

// Add records that there is mail for a client, and announces it as soon as the budget allows.
func (h *Holdings) Add(client crypto.PublicKey, now time.Time) {
	if h.Has(client) {
		return
	}
	h.clients[client] = &holding{told: make(relaySet)}
	if h.budget.AllowN(now, 1) {
		h.announce(client, now)
	} else {
		h.announcer.schedule()
	}
}

// Restore records the recipients of mail that was stored before the relay started. They are
// announced in batches.
func (h *Holdings) Restore(recipients []relay.Address) {
	for _, a := range recipients {
		if client, ok := ClientOf(a); ok && !h.Has(client) && !h.cfg.Server.HasReceiver(a) {
			h.clients[client] = &holding{told: make(relaySet)}
		}
	}
	h.announcer.schedule()
}

// Remove forgets a client that has logged in here, or whose mail is gone.
func (h *Holdings) Remove(client crypto.PublicKey) { delete(h.clients, client) }

// BeginFetch records that a relay is fetching the mail of a client, for which Has must be true.
func (h *Holdings) BeginFetch(client crypto.PublicKey) { h.clients[client].fetching = true }

// AbortFetch records that the fetch has ended with mail left, and announces that mail again.
func (h *Holdings) AbortFetch(client crypto.PublicKey) {
	h.clients[client] = &holding{told: make(relaySet)}
	h.announcer.schedule()
}

// Offer announces any mail for a client to the linked relay where the client was last seen. Owners
// may have lost or withheld the announcement, and the two relays may have no owner in common.
func (h *Holdings) Offer(client crypto.PublicKey, now time.Time) {
	at, _ := h.cache.Get(client, now)
	if c := h.clients[client]; c != nil && !c.fetching && h.cfg.Network.Link(at.Relay) != nil {
		h.tell(at.Relay, client, c, now)
	}
}

func (h *Holdings) tell(to, client crypto.PublicKey, c *holding, now time.Time) {
	switch {
	case c.told[to]:
	case to == h.cfg.Self:
		h.rendezvous.addHolder(client, to, now)
		c.told[to] = true
	case h.announcer.send(to, mailFrame(client, h.cfg.Self), now):
		c.told[to] = true
	}
}

// renew has all mail announced again, if that is due. It goes by the wall clock, which also runs while the machine sleeps.
func (h *Holdings) renew(now time.Time) {
	if now.Sub(h.renewed).Abs() < renewAfter {
		return
	}
	h.renewed = now.Round(0)
	for _, c := range h.clients {
		clear(c.told)
	}
	h.announcer.schedule()
}

// prune forgets some of the clients whose mail has expired or was removed.
func (h *Holdings) prune() {
	checked := 0
	for client, c := range h.clients {
		if !c.fetching && !h.cfg.Server.Waiting(AddressOf(client)) {
			h.Remove(client)
		}
		if checked++; checked == prunedPerTick {
			return
		}
	}
}

func (h *Holdings) all() iter.Seq[crypto.PublicKey] { return maps.Keys(h.clients) }

func (h *Holdings) announce(client crypto.PublicKey, now time.Time) {
	c := h.clients[client]
	if c == nil {
		return
	}
	for _, owner := range h.announcer.owners(client) {
		h.tell(owner, client, c, now)
	}
	h.Offer(client, now)
	if h.cfg.Attested.Has(client) {
		return
	}
	for l := range h.cfg.Network.Links() { // owners do not learn where a client without an attachment logs in
		h.tell(l.Key, client, c, now)
	}
}

func (h *Holdings) forgetTold(relayKey crypto.PublicKey) (clients []crypto.PublicKey) {
	for client, c := range h.clients {
		if c.told[relayKey] {
			delete(c.told, relayKey)
			clients = append(clients, client)
		}
	}
	return clients
}
