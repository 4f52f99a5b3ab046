package groups

import (
	"errors"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// What others have not answered is repeated after firstPause, and then after four times as long each time,
// up to a day.
const firstPause = minute

// remind repeats what others have not answered, and fetches a key block that is due. It returns when it next
// has something to do, or zero.
func (m *Machine) remind() (wake int64) {
	s, c, now := m.State, &m.sync, m.env.Now
	if m.Secondary || m.env.Status != Online || !s.IsJoined() || m.job != nil || !c.checked || c.finished < c.needed {
		return 0
	}
	hasFailed := c.verdict == failed && !errors.Is(c.err, ErrUnsupported)
	isAdmin, isUnsettled := s.IsAdmin(m.Self), s.IsHosted() && (c.isDisputed() || c.verdict == missing || hasFailed)
	isInviting := !s.IsHosted() && len(s.Invited) > 0
	switch {
	case !isUnsettled && !isInviting && s.Err() == nil && !(isAdmin && s.needsRepair()) && len(m.mail.failing) == 0:
		if s.RetryAt != 0 {
			m.edit().schedule(0, 0)
		}
	case m.isDue(s.RetryAt):
		isRepeat := s.RetryAt != 0
		m.edit().postpone(now)
		m.mail.failing = nil
		if isInviting {
			for _, i := range s.Invited {
				m.tell([]crypto.PublicKey{i.Peer}, true)
			}
		}
		if m.askOthers(); isRepeat && s.IsHosted() {
			c.retry()
		}
	}
	if s.BlockDue != 0 && c.verdict == same && m.isDue(s.BlockDue) {
		m.edit().BlockDue, c.whole = now+day, true
		c.request()
	}
	if m.fetch() {
		return 0
	}
	if s = m.State; c.verdict == same && s.BlockDue != 0 && (s.RetryAt == 0 || s.BlockDue < s.RetryAt) {
		return s.BlockDue
	}
	return s.RetryAt
}

// isDue reports whether a time has come, or was chosen under a wrong clock.
func (m *Machine) isDue(at int64) bool { return m.env.Now >= at || at-m.env.Now > 2*day }

// hasten shortens the pause before the next retry, because a new roster may need other answers.
func (m *Machine) hasten() {
	if s := m.State; s.RetryPause > firstPause && s.IsHosted() {
		m.edit().schedule(s.RetryAt-s.RetryPause, firstPause)
	}
}

// askOthers asks for a key that the client lacks, and shows the admins what they have missed.
func (m *Machine) askOthers() {
	s, c := m.State, &m.sync
	if s.IsHosted() && c.verdict == same && !s.HasKey() {
		for _, k := range append(slices.Clone(s.Members), m.Owner) {
			if k != m.Self && s.Has(k) {
				m.signal(k, NeedKeySignal)
			}
		}
	}
	mayRepair := s.IsAdmin(m.Self) && c.verdict != elsewhere && !m.wouldLoseLogs()
	if m.owns() || mayRepair || s.Roster == nil {
		return
	}
	if !s.IsHosted() {
		m.signal(m.Owner, AskSignal)
	}
	conflicts := s.Ledger.conflicts(s.Roster)
	shown := filter(s.Ledger.Witnesses, func(w *roster.Roster) bool {
		return outranks(w, s.Roster) || slices.ContainsFunc(s.Ledger.shownBy(w), func(r roster.Removal) bool { return slices.Contains(conflicts, r.Key) })
	})
	if s.IsHosted() && c.isDisputed() {
		shown = append(shown, s.Roster)
	}
	for _, admin := range append(without(s.Admins(), []crypto.PublicKey{m.Self}), m.Owner) {
		for _, r := range shown {
			m.show(admin, r)
		}
	}
}
