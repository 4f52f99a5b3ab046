package locate

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/ttlcache"
)

const (
	// MaxAttested is the capacity of a relay's Attested set.
	MaxAttested = 200_000

	evictionSample = 64  // relays compared to find the largest group
	savedPerCall   = 100 // each write is synced, and other relays can cause many
)

// Unsaved is a set of clients whose entries in the state store are out of date.
type Unsaved map[crypto.PublicKey]struct{}

// Take removes some clients from the set, and returns them with their current values.
func (u Unsaved) Take(valueOf func(client crypto.PublicKey) []byte) map[crypto.PublicKey][]byte {
	changes := make(map[crypto.PublicKey][]byte)
	for client := range u {
		if len(changes) == savedPerCall {
			break
		}
		delete(u, client)
		changes[client] = valueOf(client)
	}
	return changes
}

// Attested is the set of clients for which a valid attachment has been seen, grouped by the relay
// that showed it, which may be this one. When the set is full, the oldest client of the largest
// group is evicted, so a relay that invents clients displaces only its own.
type Attested struct {
	capacity int
	// shownBy maps each client to the relay that showed its attachment.
	shownBy map[crypto.PublicKey]crypto.PublicKey
	groups  map[crypto.PublicKey]*ttlcache.Cache[crypto.PublicKey, struct{}] // groups holds the clients of each relay.
	unsaved Unsaved
}

// NewAttested returns an empty set.
func NewAttested(capacity int) *Attested {
	return &Attested{
		capacity: capacity,
		shownBy:  make(map[crypto.PublicKey]crypto.PublicKey),
		groups:   make(map[crypto.PublicKey]*ttlcache.Cache[crypto.PublicKey, struct{}]),
		unsaved:  make(Unsaved),
	}
}

// Has reports whether a client is known to use attachments.
func (a *Attested) Has(client crypto.PublicKey) bool {
	_, ok := a.shownBy[client]
	return ok
}

// put records that a relay has shown an attachment of a client.
func (a *Attested) put(client, relayKey crypto.PublicKey) {
	if old, known := a.shownBy[client]; !known || old != relayKey {
		a.remove(client)
		if len(a.shownBy) >= a.capacity {
			oldest, _ := a.largestGroup(relayKey).Oldest()
			a.remove(oldest)
		}
		a.shownBy[client] = relayKey
		a.MarkUnsaved(client)
	}
	group := a.groups[relayKey]
	if group == nil {
		group = ttlcache.New[crypto.PublicKey, struct{}](a.capacity)
		a.groups[relayKey] = group
	}
	group.Put(client, struct{}{}, time.Time{})
}

// largestGroup returns the largest among the group of one relay and a sample of the others.
func (a *Attested) largestGroup(relayKey crypto.PublicKey) *ttlcache.Cache[crypto.PublicKey, struct{}] {
	largest, compared := a.groups[relayKey], 0
	for _, group := range a.groups {
		if largest == nil || group.Len() > largest.Len() {
			largest = group
		}
		if compared++; compared == evictionSample {
			break
		}
	}
	return largest
}

func (a *Attested) remove(client crypto.PublicKey) {
	relayKey, known := a.shownBy[client]
	if !known {
		return
	}
	delete(a.shownBy, client)
	group := a.groups[relayKey]
	if group.Remove(client); group.Len() == 0 {
		delete(a.groups, relayKey)
	}
	a.MarkUnsaved(client)
}

// AttestedBucket is the bucket of the state store that holds the set:
//
//	key     the client's key, 32 bytes
//	value   the key of the relay that showed an attachment, 32 bytes
const AttestedBucket = "mesh-attested"

// MarkUnsaved makes TakeUnsaved return a client, unless too many are waiting to be saved.
func (a *Attested) MarkUnsaved(client crypto.PublicKey) {
	if len(a.unsaved) < a.capacity {
		a.unsaved[client] = struct{}{}
	}
}

// TakeUnsaved returns some of the changes that have to be written to the state store. A nil value
// means that its key is to be deleted.
func (a *Attested) TakeUnsaved() map[crypto.PublicKey][]byte {
	return a.unsaved.Take(func(client crypto.PublicKey) []byte {
		if relayKey, ok := a.shownBy[client]; ok {
			return relayKey[:]
		}
		return nil
	})
}

// Load fills the set from the state store, skipping damaged items.
func (a *Attested) Load(ctx context.Context, state inbox.State) error {
	for it, err := range state.Range(ctx, AttestedBucket, "") {
		if err != nil {
			return err
		}
		if client := (crypto.PublicKey{}); len(it.Key) == len(client) && len(it.Value) == len(client) {
			copy(client[:], it.Key)
			a.put(client, crypto.PublicKey(it.Value))
			delete(a.unsaved, client)
		}
	}
	return nil
}
