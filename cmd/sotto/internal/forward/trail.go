package forward

import (
	"slices"

	"github.com/sotto-relay/sotto/crypto"
)

// MaxMoves is how many moves a command follows, and how many former relays it remembers.
const MaxMoves = 4

// A Place is a relay at which a group is, or has been.
type Place struct {
	Relay    string           `json:"relay"`
	RelayKey crypto.PublicKey `json:"relay_key"`
}

// A Trail has the relays that a group has left, the latest last.
type Trail []Place

// Then returns the trail after the group has also left some more relays.
func (t Trail) Then(more ...Place) Trail {
	return slices.CompactFunc(slices.Concat(t, more), func(a, b Place) bool { return a.RelayKey == b.RelayKey })
}

// Has reports whether the group has been at a relay.
func (t Trail) Has(p Place) bool { return len(t.Since(p)) < len(t) }

// Since returns the relays after the group's last stay at one, or all if it has not been there.
func (t Trail) Since(p Place) Trail {
	for i, other := range slices.Backward(t) {
		if other.RelayKey == p.RelayKey {
			return t[i+1:]
		}
	}
	return t
}
