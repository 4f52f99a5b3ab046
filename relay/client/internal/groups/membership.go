package groups

import "github.com/sotto-relay/sotto/crypto"

// A Membership is what the devices of an identity tell each other about one hosted group (spec groups.md, "Several
// devices"). Its numbers only grow, so it does not matter in which order the devices merge what they know.
type Membership struct {
	// The latest membership that a device has accepted: its epoch of joining, and an admin serial that it has reached.
	Since, Admins uint32

	// The latest membership that has ended. See the fields of State.
	Ended, EndedAdmins uint32
}

// IsActive reports whether the accepted membership is later than the one that has ended.
func (m Membership) IsActive() bool {
	isOverruled := m.EndedAdmins > 0 && m.Admins > m.EndedAdmins // the owner has overtaken the removal
	return m.Ended == 0 || m.Since > m.Ended || isOverruled
}

// Merge returns what two devices know together.
func (m Membership) Merge(other Membership) Membership {
	m.Since, m.Admins = max(m.Since, other.Since), max(m.Admins, other.Admins)
	switch {
	case other.Ended > m.Ended:
		m.Ended, m.EndedAdmins = other.Ended, other.EndedAdmins
	case other.Ended < m.Ended:
	case other.EndedAdmins == 0 || m.EndedAdmins == 0: // nobody can overrule that
		m.EndedAdmins = 0
	default:
		m.EndedAdmins = max(m.EndedAdmins, other.EndedAdmins)
	}
	return m
}

// Membership returns what the client self knows of its membership.
func (s *State) Membership(self crypto.PublicKey) Membership {
	switch {
	case s == nil:
		return Membership{}
	case s.HasEnded() || s.Roster == nil:
		return Membership{Ended: s.Ended, EndedAdmins: s.EndedAdmins}
	}
	return Membership{Since: s.joinedIn(self), Admins: s.Roster.Admins.Serial}
}

// recorded follows another device that has joined the group, has left it or was removed.
func (m *Machine) recorded(e Recorded) {
	s := m.State
	merged := e.Membership.Merge(s.Membership(m.Self))
	switch {
	case s.IsJoined() && !merged.IsActive():
		m.replace(s.ended())
		m.State.Ended, m.State.EndedAdmins = merged.Ended, merged.EndedAdmins
		if !m.owns() {
			m.tellRelay() // this device's use of the group may have made the relay forget
		}
	case s.IsJoined() || !merged.IsActive() || m.Secondary:
	case m.invite.deciding:
		m.decided(true)
	default:
		m.sync.isUsed = true
		m.sync.request()
	}
}
