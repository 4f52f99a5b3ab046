package groups

import (
	"slices"

	"github.com/sotto-relay/sotto/crypto"
)

// changesNothing reports whether all keys of an Add are members who can get the current key, so that it needs no new roster.
func (m *Machine) changesNothing(c *call, ch change) bool {
	s := m.State
	switch {
	case len(c.keys) == 0 || ch.rekey || s.Roster == nil || s.Err() != nil || s.needsRepair():
		return false
	case !ch.hosted:
		// The key may have sent a "leave" signal that is still on its way. Only joining in a later epoch overrides the signal.
		return !slices.ContainsFunc(c.keys, func(k crypto.PublicKey) bool { return s.joinedIn(k) != s.Epoch() })
	case c.epoch != 0: // a key that asks by a link may have left without telling the relay
		return false
	}
	return m.sync.verdict == same && len(without(c.keys, m.sync.framed)) == 0
}

// inviteAgain ends an Add that changes nothing. It notifies only the keys of the call, since they may have ignored
// their earlier invitation. In a group without a host, no relay has confirmed that the keys are still members, so the
// owner waits for their acknowledgement.
func (m *Machine) inviteAgain(c *call) {
	for _, k := range without(c.keys, []crypto.PublicKey{m.Owner, m.Self}) {
		if m.State.IsHosted() {
			m.signal(k, ChangedSignal)
			continue
		}
		s := m.edit()
		s.Invited = append(filter(s.Invited, func(i Invitation) bool { return i.Peer != k }), Invitation{Peer: k, Again: true})
		s.schedule(m.env.Now, firstPause)
		m.tell([]crypto.PublicKey{k}, true)
	}
	m.withdraw(c)
	m.mail.await(Done{Token: c.token})
}
