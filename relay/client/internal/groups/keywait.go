package groups

import "slices"

// keyWait is how long a change waits for another member to supply the current key.
const keyWait = 10 * second

// wouldLoseLogs reports whether a key block of the client's would lack log keys that the relay's logs need: it has not
// opened the block of its own roster, or at a restored relay, neither that nor the relay's.
func (m *Machine) wouldLoseLogs() bool {
	s, c := m.State, &m.sync
	switch {
	case !s.IsHosted():
		return false
	case c.verdict == behind:
		return (!s.HasKey() || s.LacksLogKeys) && len(s.LogKeys.Of(c.theirs.Epoch)) == 0
	}
	return !s.HasKey()
}

// awaitKey lets a call wait for the current key, which remind asks the members for. It reports whether the call has ended.
func (m *Machine) awaitKey(c *call) bool {
	for _, queued := range m.calls { // so that their waits do not add up
		if queued.waitsSince == 0 || queued.waitsSince > m.env.Now { // or the clock has been set back
			queued.waitsSince = m.env.Now
		}
	}
	if !m.Secondary && m.env.Now < c.waitsSince+keyWait { // the key comes by letter
		return false
	}
	m.finish(c, ErrLosesLogs)
	return true
}

// oustsWithholder reports whether a change takes the rights of an admin who has given the current key to nobody
// else. Waiting for that key would only let the admin delay its removal.
func (m *Machine) oustsWithholder(ch change) bool {
	signer := m.State.Roster.Signer
	isOusted := slices.Contains(ch.remove, signer) || ch.setsAdmins && !slices.Contains(ch.admins, signer)
	return m.sync.withheld && isOusted && signer != m.Owner && len(m.State.LogKeys) > 0
}

// keyDeadline returns when a call stops waiting for the current key, or zero.
func (m *Machine) keyDeadline() int64 {
	if len(m.calls) == 0 || m.calls[0].waitsSince == 0 || m.calls[0].waitsSince+keyWait <= m.env.Now {
		return 0
	}
	return m.calls[0].waitsSince + keyWait
}
