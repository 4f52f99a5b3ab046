package groups

import (
	"errors"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// leave ends the membership, or refuses an invitation. The notices of the ended state become signals.
func (m *Machine) leave(token int) {
	s := m.State
	switch {
	case !s.IsJoined() && m.invite.deciding:
		for _, offer := range m.invite.offers {
			m.refuse(offer)
		}
		m.invite.offers = nil
		m.endLeave(token, nil)
	case !s.IsJoined() && (m.owns() || m.env.Status == Offline):
		m.endLeave(token, nil)
	case !s.IsJoined(): // the relay may have an invitation, which join then refuses
		m.waiting = append(m.waiting, waiter{token: token, op: Leave, round: m.sync.request()})
	case m.owns() && len(s.Members) > 0:
		m.done(token, ErrOwnerLeaves)
	default:
		m.replace(s.ended())
		if m.owns() {
			m.State.Untold = s.Untold // former members
		}
		if s.IsHosted() {
			m.tellRelay()
		}
		m.tell(append(slices.Clone(s.Admins()), m.Owner), false)
		m.endLeave(token, nil)
	}
}

// serveLeave ends a call of Leave that has looked for an invitation, and reports whether there was one.
func (m *Machine) serveLeave() bool {
	w, ok := m.takeWaiter(func(w waiter) bool { return w.op == Leave })
	switch {
	case !ok:
	case m.State.IsJoined(): // another call has accepted it
		m.leave(w.token)
	case m.sync.verdict == failed && !errors.Is(m.sync.err, ErrUnsupported):
		m.endLeave(w.token, m.sync.err)
	default:
		m.endLeave(w.token, nil)
	}
	return ok
}

// endLeave ends a call of Leave when its letters are on their way. err is that of looking for an invitation.
func (m *Machine) endLeave(token int, err error) {
	if err == nil && m.State == nil {
		err = ErrNoKey
	}
	if err != nil {
		m.done(token, err)
	} else {
		m.mail.await(Done{Token: token})
	}
}

func (m *Machine) isRefusing() bool {
	return slices.ContainsFunc(m.waiting, func(w waiter) bool { return w.op == Leave })
}

// refuse leaves a group to which an offer invites the client, without having joined it. Only the owner is told, or a
// stranger could have the client write to any number of admins.
func (m *Machine) refuse(offer Event) {
	var r *roster.Roster
	next := State{Owner: m.Owner}
	switch e := offer.(type) {
	case Fetched:
		r = e.Roster
	case Received:
		if e.Letter.Key == nil { // a signal
			return
		}
		r, next.Ended = e.Letter.Roster, e.Letter.Key.Epoch()
	}
	if r != nil {
		next.Ended = r.Epoch
	}
	if s := m.State; s != nil {
		next.Ended, next.Retained = max(next.Ended, s.Ended), s.Retained
	}
	m.replace(&next)
	m.tell([]crypto.PublicKey{m.Owner}, false)
	m.tellRelay()
}

// tellRelay has the relay remember that the client has left, so that none of the identity's devices is invited
// again. After an admin's removal it must not, since the owner may overrule that.
func (m *Machine) tellRelay() {
	if m.env.Logs && m.State.EndedAdmins == 0 {
		m.mail.left = m.State.Ended
		m.mail.leftDuring = m.job
	}
}

// repeatLeaving tells the owner again that the client has left, since the first signal may have been lost. The
// pauses grow, because a stranger need never act on it.
func (m *Machine) repeatLeaving() {
	s := m.State
	if !s.HasEnded() || m.owns() || m.Secondary || !m.isDue(s.RetryAt) {
		return
	}
	m.edit().postpone(m.env.Now)
	m.signal(m.Owner, LeaveSignal)
}
