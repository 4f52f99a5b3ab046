package forward

import (
	"slices"

	"github.com/sotto-relay/sotto/crypto"
)

// MaxMoves is how many moves a command follows, and how many former relays a Trail has.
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
	t = slices.CompactFunc(slices.Concat(t, more), func(a, b Place) bool { return a.RelayKey == b.RelayKey })
	return t[max(len(t)-MaxMoves, 0):]
}

// Has reports whether the group has been at a relay.
func (t Trail) Has(p Place) bool { return len(t.Without(p)) < len(t) }

// Without returns the other relays of the trail.
func (t Trail) Without(p Place) Trail {
	return slices.DeleteFunc(slices.Clone(t), func(other Place) bool { return other.RelayKey == p.RelayKey })
}
