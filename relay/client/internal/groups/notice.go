package groups

// recheckPause is the time between fetches that fail after a notice.
const recheckPause = 5 * second

// noticed has the rosters compared after the relay's notice. Unless the epoch is the same, somebody may have been
// removed, so publications wait for the result.
func (m *Machine) noticed(e Noticed) {
	s, c := m.State, &m.sync
	// Invitations come by letter or in the relay's list, and accepting one has the rosters compared again.
	if !s.IsJoined() && (m.job == nil || m.job.fetch.Invitation) {
		return
	}
	if e != (Noticed{}) {
		c.isDropped = e.Removed
	}
	switch {
	case e == Noticed{} && s.IsJoined() && !s.IsHosted():
	case e.Roster != [16]byte{} && m.job != nil && e.Roster == idOf(m.job.signed.Roster): // the relay's answer follows
	case s.IsHosted() && e.Roster == s.Roster.ID && c.verdict == same:
	case s.IsHosted() && e.Epoch == s.Roster.Epoch:
		c.request()
	default:
		c.freshAt = c.request()
	}
}

// confirmRemoval notes whether the relay still lacks the client after it has reported a removal. After a notice, the
// remover's signal is probably on its way, so the client neither presents its roster nor shows it to the admins yet.
func (m *Machine) confirmRemoval(isListed bool) {
	c, was := &m.sync, m.sync.isUnlisted
	c.isUnlisted = c.isDropped && !isListed && m.State.IsJoined() && m.State.IsHosted()
	if isListed && !c.isStale() {
		c.isDropped = false
	}
	if c.isUnlisted && !was && !c.presented {
		c.presented = true
		if !m.Secondary {
			m.edit().schedule(m.env.Now, firstPause)
		}
	}
}

// recheck repeats a fetch that has failed while publications wait for it. It returns when that is due, or zero.
func (m *Machine) recheck() (wake int64) {
	c := &m.sync
	if !c.isStale() || c.verdict != failed || m.job != nil || m.env.Status != Online || !m.State.IsJoined() {
		return 0
	}
	if due := c.failedAt + recheckPause; c.failedAt <= m.env.Now && m.env.Now < due {
		return due
	}
	c.request()
	m.fetch()
	return 0
}
