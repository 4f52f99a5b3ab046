package peering

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
)

// Trust says what a directory entry is based on. A less trusted entry never replaces a more
// trusted one. The values are stored, so they must not change.
type Trust uint8

// Levels of trust, in ascending order.
const (
	Suggested  Trust = iota // Another relay has named the address.
	Advertised              // The relay itself has named it, over a link.
	Verified                // we dialled the address and found the relay there
	Configured              // The operator has named it. It is never evicted, and is stored as Verified.
)

const (
	maxRelays           = 10_000
	maxSuggestedByRelay = 512
	maxSuggestedAtHost  = 4 // entries with the same host and port
)

// A Directory maps the keys of relays to their addresses.
type Directory struct {
	self     crypto.PublicKey
	capacity int

	relays      map[crypto.PublicKey]*entry
	keys        []crypto.PublicKey       // keys has the keys of all relays, in no order.
	bySuggester map[crypto.PublicKey]int // number of suggested entries
	byHost      map[string]int           // the same, by host and port
	version     uint64                   // grows when a relay is added or removed
	unsaved     map[crypto.PublicKey]struct{}
}

type entry struct {
	key       crypto.PublicKey
	address   string
	trust     Trust
	suggester crypto.PublicKey // suggester is set if trust is Suggested.
	seen      time.Time
	stale     bool // the relay has long been unreachable at this address
	index     int  // index is the entry's place in Directory.keys.
}

// NewDirectory returns an empty directory for the relay with the given key.
func NewDirectory(self crypto.PublicKey) *Directory {
	return &Directory{
		self: self, capacity: maxRelays,
		relays:      make(map[crypto.PublicKey]*entry),
		bySuggester: make(map[crypto.PublicKey]int),
		byHost:      make(map[string]int),
		unsaved:     make(map[crypto.PublicKey]struct{}),
	}
}

// Len returns the number of relays.
func (d *Directory) Len() int { return len(d.relays) }

// add records a relay. It returns false for our own key, for an address that contradicts a more
// trusted entry, and when a limit is reached.
func (d *Directory) add(key crypto.PublicKey, address string, t Trust, by crypto.PublicKey, now time.Time) bool {
	if key == d.self || len(address) > maxAddress {
		return false
	}
	r := d.relays[key]
	switch {
	case r != nil && t == Advertised && r.trust == Verified && r.stale && r.address != address:
		r.trust = Advertised // the relay has moved
	case r != nil && r.trust > t && r.address != address:
		return false
	case r != nil && t == Suggested && r.address != address: // the first suggestion stands
		return false
	case r == nil && t == Suggested && (d.bySuggester[by] >= maxSuggestedByRelay || d.byHost[hostOf(address)] >= maxSuggestedAtHost):
		return false
	case r == nil && len(d.relays) >= d.capacity && !d.evict(t):
		return false
	}
	if r == nil {
		r = &entry{key: key, index: len(d.keys), suggester: by, trust: t}
		d.relays[key] = r
		d.keys = append(d.keys, key)
		if t == Suggested {
			d.bySuggester[by]++
			d.byHost[hostOf(address)]++
		}
		d.version++
	}
	if t > r.trust {
		d.releaseQuota(r)
		r.trust = t
	}
	if r.address != address || t > Suggested && now.Sub(r.seen) > time.Hour || r.seen.IsZero() {
		d.unsaved[key] = struct{}{}
		r.seen = now
	}
	r.address, r.stale = address, false
	return true
}

// hostOf returns the host and port of an address.
func hostOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return address
	}
	port := u.Port()
	if port == "" {
		port = map[string]string{"ws": "80", "wss": "443"}[u.Scheme]
	}
	return strings.ToLower(u.Hostname()) + " " + port
}

// releaseQuota stops counting an entry against the limits for suggestions.
func (d *Directory) releaseQuota(r *entry) {
	if r.trust != Suggested {
		return
	}
	if d.bySuggester[r.suggester]--; d.bySuggester[r.suggester] <= 0 {
		delete(d.bySuggester, r.suggester)
	}
	host := hostOf(r.address)
	if d.byHost[host]--; d.byHost[host] <= 0 {
		delete(d.byHost, host)
	}
}

// evict makes room for an entry with trust t by removing the oldest of the least trusted
// entries, unless those are trusted more. Suggestions are removed in batches of one percent, so
// that a flood of them does not cost a scan each.
func (d *Directory) evict(t Trust) bool {
	var least []*entry
	for _, r := range d.relays {
		if len(least) > 0 && r.trust < least[0].trust {
			least = least[:0]
		}
		if len(least) == 0 || r.trust == least[0].trust {
			least = append(least, r)
		}
	}
	if least[0].trust > t || least[0].trust == Configured {
		return false
	}
	slices.SortFunc(least, func(a, b *entry) int { return a.seen.Compare(b.seen) })
	n := 1
	if least[0].trust == Suggested {
		n = max(1, min(len(least), d.capacity/100))
	}
	for _, r := range least[:n] {
		d.remove(r.key)
	}
	return true
}

func (d *Directory) remove(key crypto.PublicKey) {
	r := d.relays[key]
	if r == nil {
		return
	}
	d.releaseQuota(r)
	last := d.keys[len(d.keys)-1]
	d.keys[r.index] = last
	d.relays[last].index = r.index
	d.keys = d.keys[:len(d.keys)-1]
	delete(d.relays, key)
	d.unsaved[key] = struct{}{}
	d.version++
}

// address returns the address of a relay, or "" if it is unknown.
func (d *Directory) address(key crypto.PublicKey) string {
	if r := d.relays[key]; r != nil {
		return r.address
	}
	return ""
}

// is reports whether a relay is listed with exactly the given trust.
func (d *Directory) is(key crypto.PublicKey, t Trust) bool {
	r := d.relays[key]
	return r != nil && r.trust == t
}

// verifiedAt returns the key of the relay that is known to be at an address, or nil.
func (d *Directory) verifiedAt(address string) *crypto.PublicKey {
	for _, r := range d.relays {
		if r.address == address && r.trust >= Verified {
			return &r.key
		}
	}
	return nil
}

// sample returns up to n relays that have an address, chosen uniformly at random.
func (d *Directory) sample(n int) []frame.ServerInfo {
	var list []frame.ServerInfo
	for _, i := range rand.Perm(len(d.keys)) {
		if r := d.relays[d.keys[i]]; r.address != "" {
			if list = append(list, frame.ServerInfo{Key: r.key, Address: r.address}); len(list) == n {
				break
			}
		}
	}
	return list
}

// DirectoryBucket is the bucket of the state store that holds the directory:
//
//	key     the relay's key, 32 bytes
//	value   when it was seen, u64 big-endian, seconds since 1970 ‖ trust u8 ‖ address
const DirectoryBucket = "mesh-relays"

// TakeUnsaved returns the changes that have to be written to the state store. A nil value means
// that its key is to be deleted.
func (d *Directory) TakeUnsaved() map[crypto.PublicKey][]byte {
	if len(d.unsaved) == 0 {
		return nil
	}
	values := make(map[crypto.PublicKey][]byte, len(d.unsaved))
	for key := range d.unsaved {
		var value []byte
		if r := d.relays[key]; r != nil {
			value = binary.BigEndian.AppendUint64(nil, uint64(r.seen.Unix()))
			value = append(append(value, byte(min(r.trust, Verified))), r.address...)
		}
		values[key] = value
	}
	clear(d.unsaved)
	return values
}

// MarkUnsaved makes TakeUnsaved return a relay again, after a failed write.
func (d *Directory) MarkUnsaved(key crypto.PublicKey) { d.unsaved[key] = struct{}{} }

// Load fills the directory from the state store, skipping damaged items.
func (d *Directory) Load(ctx context.Context, state inbox.State) error {
	for it, err := range state.Range(ctx, DirectoryBucket, "") {
		if err != nil {
			return err
		}
		if len(it.Key) != len(d.self) || len(it.Value) < 9 || Trust(it.Value[8]) > Verified {
			continue
		}
		seen := time.Unix(int64(binary.BigEndian.Uint64(it.Value)), 0)
		key := crypto.PublicKey([]byte(it.Key))
		d.add(key, string(it.Value[9:]), Trust(it.Value[8]), key, seen)
	}
	clear(d.unsaved)
	return nil
}
