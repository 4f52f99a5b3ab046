package roster

import (
	"slices"

	"github.com/sotto-relay/sotto/crypto"
)

// readersMark is the second half of an ID, because applications tell an owner's groups apart by the first.
const readersMark = "readers1"

// HasReaders reports whether an ID marks a group in which only the owner and the admins write (spec groups.md, "Readers").
func HasReaders(id crypto.GroupID) bool { return string(id[len(id)-len(readersMark):]) == readersMark }

// WithReaders returns a random ID with that mark.
func WithReaders(random crypto.GroupID) crypto.GroupID {
	copy(random[len(random)-len(readersMark):], readersMark)
	return random
}

// IsReader reports whether a member of the group may only read its logs.
func (a *Admins) IsReader(member crypto.PublicKey) bool { return HasReaders(a.Group) && !a.Has(member) }

// DemotesWithinEpoch reports whether r is the successor of old, and takes away a right to write without starting an epoch.
//
// A roster that overrules or repairs old is exempt. Otherwise an admin could prevent its demotion by starting epochs.
func (r *Roster) DemotesWithinEpoch(old *Roster) bool {
	return r.Previous == old.ID && r.Epoch <= old.Epoch && slices.ContainsFunc(old.Admins.Keys, r.Admins.IsReader)
}
