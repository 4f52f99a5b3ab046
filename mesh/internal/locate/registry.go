package locate

import (
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

const (
	// MaxAttachments and MaxHolders limit the records that an owner keeps for one client.
	MaxAttachments = 8
	MaxHolders     = 8

	// A relay may add records while it has fewer than the free capacity divided by ShareDivisor,
	// so no relay can fill the registry.
	ShareDivisor = 4

	maxRecords = 400_000
	holderTTL  = 7 * 24 * time.Hour
)

// A Registry holds what this relay has been told as an owner: the attachments of clients, and
// the relays that hold mail for them.
type Registry struct {
	// Capacity limits the records from other relays. Ours are bounded by our clients and inbox.
	Capacity int

	self    crypto.PublicKey
	clients map[crypto.PublicKey]*registration
	records int                      // records counts the records that other relays have sent.
	byRelay map[crypto.PublicKey]int // the same, for each relay
}

type registration struct {
	attachments map[crypto.PublicKey]*Attachment // attachments is keyed by relay.
	holders     map[crypto.PublicKey]time.Time   // holders maps each holder to the time when its record expires.
}

func newRegistry(self crypto.PublicKey) *Registry {
	return &Registry{
		Capacity: maxRecords, self: self,
		clients: make(map[crypto.PublicKey]*registration), byRelay: make(map[crypto.PublicKey]int),
	}
}

// Len returns the number of clients that have a record.
func (r *Registry) Len() int { return len(r.clients) }

// Records returns the number of records from other relays.
func (r *Registry) Records() int { return r.records }

// Attachments returns the attachments of a client that have not expired.
func (r *Registry) Attachments(client crypto.PublicKey, now time.Time) (valid []*Attachment) {
	if c := r.clients[client]; c != nil {
		for _, a := range c.attachments {
			if a.NotAfter.After(now) {
				valid = append(valid, a)
			}
		}
	}
	return valid
}

// Latest returns the attachment of a client that ends last, or nil. It disregards an attachment
// to the relay except.
func (r *Registry) Latest(client, except crypto.PublicKey, now time.Time) (latest *Attachment) {
	for _, a := range r.Attachments(client, now) {
		if a.Relay != except && (latest == nil || a.NotAfter.After(latest.NotAfter)) {
			latest = a
		}
	}
	return latest
}

// Holders returns the relays that hold mail for a client.
func (r *Registry) Holders(client crypto.PublicKey, now time.Time) (holders []crypto.PublicKey) {
	if c := r.clients[client]; c != nil {
		for holder, expires := range c.holders {
			if expires.After(now) {
				holders = append(holders, holder)
			}
		}
	}
	return holders
}

// addAttachment records an attachment. It returns false if a later one to the same relay is known
// or that relay has used up its share. Of too many attachments, the one that ends first is dropped.
func (r *Registry) addAttachment(a *Attachment) bool {
	c := r.edit(a.Client)
	old := c.attachments[a.Relay]
	if old != nil && a.NotAfter.Before(old.NotAfter) || old == nil && !r.hasRoom(a.Relay) {
		r.removeIfEmpty(a.Client, c)
		return false
	}
	if old == nil {
		r.count(a.Relay, 1)
	}
	c.attachments[a.Relay] = a
	if len(c.attachments) > MaxAttachments {
		first := a
		for _, other := range c.attachments {
			if other.NotAfter.Before(first.NotAfter) {
				first = other
			}
		}
		r.removeAttachment(a.Client, first.Relay)
	}
	return true
}

func (r *Registry) removeAttachment(client, relayKey crypto.PublicKey) {
	if c := r.clients[client]; c != nil && c.attachments[relayKey] != nil {
		delete(c.attachments, relayKey)
		r.count(relayKey, -1)
		r.removeIfEmpty(client, c)
	}
}

// addHolder records that a relay holds mail for a client. It returns false if that relay has used
// up its share.
func (r *Registry) addHolder(client, holder crypto.PublicKey, reachable func(crypto.PublicKey) bool, now time.Time) bool {
	c := r.edit(client)
	if _, known := c.holders[holder]; !known {
		if !r.hasRoom(holder) {
			r.removeIfEmpty(client, c)
			return false
		}
		if len(c.holders) >= MaxHolders {
			evicted := c.worstHolder(reachable)
			delete(c.holders, evicted)
			r.count(evicted, -1)
		}
		r.count(holder, 1)
	}
	c.holders[holder] = now.Add(holderTTL)
	return true
}

// worstHolder returns the holder to evict: preferably an unreachable one, which could not hand
// over any mail, and otherwise the one that was announced longest ago.
func (c *registration) worstHolder(reachable func(crypto.PublicKey) bool) (worst crypto.PublicKey) {
	worstExpires, worstReachable := time.Time{}, true
	for holder, expires := range c.holders {
		ok := reachable(holder)
		if worstExpires.IsZero() || worstReachable && !ok || worstReachable == ok && expires.Before(worstExpires) {
			worst, worstExpires, worstReachable = holder, expires, ok
		}
	}
	return worst
}

// sweep removes expired records.
func (r *Registry) sweep(now time.Time) {
	for client, c := range r.clients {
		for relayKey, a := range c.attachments {
			if !a.NotAfter.After(now) {
				delete(c.attachments, relayKey)
				r.count(relayKey, -1)
			}
		}
		for holder, expires := range c.holders {
			if !expires.After(now) {
				delete(c.holders, holder)
				r.count(holder, -1)
			}
		}
		r.removeIfEmpty(client, c)
	}
}

func (r *Registry) edit(client crypto.PublicKey) *registration {
	c := r.clients[client]
	if c == nil {
		c = &registration{make(map[crypto.PublicKey]*Attachment), make(map[crypto.PublicKey]time.Time)}
		r.clients[client] = c
	}
	return c
}

func (r *Registry) removeIfEmpty(client crypto.PublicKey, c *registration) {
	if len(c.attachments) == 0 && len(c.holders) == 0 {
		delete(r.clients, client)
	}
}

func (r *Registry) hasRoom(relayKey crypto.PublicKey) bool {
	return relayKey == r.self || ShareDivisor*r.byRelay[relayKey] < r.Capacity-r.records
}

func (r *Registry) count(relayKey crypto.PublicKey, n int) {
	if relayKey == r.self {
		return
	}
	r.records += n
	if r.byRelay[relayKey] += n; r.byRelay[relayKey] == 0 {
		delete(r.byRelay, relayKey)
	}
}
