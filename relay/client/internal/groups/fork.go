package groups

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// keepRemovals makes the owner's removals outweigh the additions on a fork that has never seen them. Such an addition may
// be the earlier event although it has the later epoch, since epochs can be ahead of the time.
func (m *Machine) keepRemovals(r *roster.Roster, logKeys roster.LogKeys) {
	s := m.State
	if !m.owns() || !s.IsHosted() || r.Relay != s.Roster.Relay || !s.accepts(r) && !s.IsAdmin(r.Signer) {
		return
	}
	for _, removal := range s.Ledger.Removed {
		member, isListed := r.Member(removal.Key)
		joined := since(member, r)
		mayBeEarlier := isListed && joined >= removal.Epoch && time.Duration(joined-removal.Epoch)*time.Second <= roster.OwnerEpochLead
		isOwn := slices.ContainsFunc(s.Ledger.Witnesses, func(w *roster.Roster) bool {
			return w.Signer == m.Self && bearsOut(w, removal)
		})
		if mayBeEarlier && isOwn && skips(logKeys, s.LogKeys.Of(removal.Epoch)) {
			m.edit().Ledger = m.State.Ledger.withRemoval(removal.Key, joined+1)
		}
	}
}

// skips reports whether a key block's log keys begin before an epoch, and yet include none of the client's keys of that epoch.
func skips(block, own roster.LogKeys) bool {
	if len(block) == 0 || len(own) == 0 || block[0].Epoch >= own[0].Epoch {
		return false
	}
	return !slices.ContainsFunc(own, func(k roster.EpochKey) bool { return slices.Contains(block, k) })
}
