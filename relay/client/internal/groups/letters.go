package groups

import (
	"errors"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// maxOffers is how many events are kept while the application decides on an invitation.
const maxOffers = 8

// An invitation holds what has arrived for a group that the client has not joined.
type invitation struct {
	deciding bool
	accepted bool // only while the offers are replayed
	inviter  crypto.PublicKey
	offers   []Event // Received or Fetched
}

// join begins a membership if the application has agreed. Otherwise it asks, and keeps the event for then.
// r is the roster that lists the client, or nil if a key has come without one.
func (m *Machine) join(offer Event, inviter crypto.PublicKey, r *roster.Roster) bool {
	s, i := m.State, &m.invite
	if s.HasEnded() && r != nil && !s.mayRejoin(m.Self, r) {
		if !m.owns() && !m.Secondary {
			m.signal(m.Owner, LeaveSignal) // the first may have been lost
			if r.IsHosted() {
				m.tellRelay()
			}
		}
		return false
	}
	if m.isRefusing() && !i.accepted {
		m.refuse(offer)
		return false
	}
	if i.accepted || m.owns() {
		next := &State{Owner: m.Owner}
		if s != nil {
			next.Retained = s.Retained
		}
		m.sync.isUnlisted = false // that was about the earlier membership
		if m.replace(next); m.sync.verdict != unknown {
			m.sync.doubt()
		}
		return true
	}
	if i.offers = last(append(i.offers, offer), maxOffers); !i.deciding {
		i.deciding, i.inviter = true, inviter
		m.emit(Decide{inviter})
	}
	return false
}

// decided replays the offers, or forgets them. The next invitation is put to the application again.
func (m *Machine) decided(accept bool) {
	offers := m.invite.offers
	if m.invite = (invitation{accepted: accept}); accept {
		for _, offer := range offers {
			switch e := offer.(type) {
			case Fetched:
				if !m.State.IsJoined() || m.State.accepts(e.Roster) {
					m.takeRoster(e)
				}
				m.sync.hold() // which also tells the relay that the client uses the group
			case Received:
				_ = m.takeLetter(e) // it has been acknowledged
			}
		}
	}
	m.invite.accepted = false
}

// receive handles a letter at once, or queues it for when the rosters have been compared.
func (m *Machine) receive(e Received) {
	s, l := m.State, e.Letter
	switch {
	case l.Peer == m.Self, l.Roster != nil && !l.Roster.IsHosted() && l.Roster.Signer != m.Owner: // no relay limits its epoch
		m.done(e.Token, ErrInvalidLetter)
	case l.Kind == HostSignal:
		m.calls = append(m.calls, &call{token: e.Token, op: hostOnRequest, keys: []crypto.PublicKey{l.Peer}})
	case l.Kind == LeaveSignal:
		m.queueLeaver(e)
	case l.Kind == KeyLetter && l.Peer == m.Owner && (s.IsHosted() || s.HasEnded() && l.Hosted && l.Key.Epoch() > s.Ended):
		// Only a roster shows who else has a key, and whether a former member was added again. So the key in this
		// letter is only tried on the key block.
		if l.Marked {
			m.mail.add(Letter{Kind: AskSignal, Peer: m.Owner, Epoch: max(s.Epoch(), l.Key.Epoch())})
		}
		if l.Key.Epoch() < s.Epoch() || s.HasKey() && l.Key.Equal(s.Latest()) {
			m.done(e.Token, nil)
		} else {
			m.await(e)
		}
	case l.Kind == KeyLetter, l.Kind == RosterLetter, l.Kind == RemovedSignal && (l.Peer == m.Owner || !s.IsHosted()):
		m.done(e.Token, m.takeLetter(e))
	case l.Kind == AskSignal && s.Has(l.Peer):
		m.answerAsk(e.Token, l)
	case l.Kind == NeedKeySignal && !m.mail.mayHelp(l.Peer, s.Epoch(), m.env.Now),
		l.Kind == Supply && (!s.IsHosted() || s.HasKey()):
		m.done(e.Token, nil)
	default:
		m.await(e)
	}
}

// queueLeaver queues the removal of a member that has left. That goes before a call that adds it again, but only
// once, or a stream of signals could hold up all calls.
func (m *Machine) queueLeaver(e Received) {
	peer, at := e.Letter.Peer, len(m.calls)
	if i := slices.IndexFunc(m.calls, func(c *call) bool { return c.op == Add && !c.yielded && slices.Contains(c.keys, peer) }); i >= 0 {
		m.calls[i].yielded, at = true, i
	}
	again := m.State != nil && slices.Contains(m.State.Invited, Invitation{peer, true})
	m.calls = slices.Insert(m.calls, at, &call{token: e.Token, op: removeLeaver, keys: []crypto.PublicKey{peer}, epoch: e.Letter.Epoch, again: again})
}

func (m *Machine) await(e Received) {
	m.waiting = append(m.waiting, waiter{token: e.Token, letter: e.Letter, round: m.sync.request()})
}

// takeLetter handles a letter that needs no comparison.
func (m *Machine) takeLetter(e Received) error {
	switch l := e.Letter; {
	case l.Kind == RemovedSignal && m.invite.deciding && (l.Peer == m.Owner || l.Peer == m.invite.inviter):
		m.invite.offers = last(append(m.invite.offers, e), maxOffers)
	case l.Kind == RemovedSignal:
		m.takeRemoval(l)
	case l.Peer != m.Owner || l.Kind == RosterLetter && !l.Roster.Has(m.Self):
		return ErrInvalidLetter
	case l.Kind == RosterLetter:
		m.takeRosterLetter(e)
	default:
		return m.takeKey(e)
	}
	return nil
}

// takeKey takes a key that has come without a roster.
func (m *Machine) takeKey(e Received) error {
	s, l := m.State, e.Letter
	switch {
	case s.IsHosted() || s.HasEnded() && l.Key.Epoch() <= s.Ended: // the owner had not heard of that
		return nil
	case !s.IsJoined():
		if !m.join(e, l.Peer, nil) {
			return nil
		}
	case l.Key.Epoch() <= s.KeyEpoch() && !l.Key.Equal(s.Latest()):
		if l.Marked { // the owner may have been restored from a backup
			m.signal(m.Owner, AskSignal)
		}
		return ErrInvalidLetter
	}
	if l.Key.Epoch() > m.State.KeyEpoch() {
		m.edit().addKey(l.Key, m.env.Now)
	}
	if m.State.Roster == nil && m.State.LacksLogKeys != l.Hosted {
		m.edit().LacksLogKeys = l.Hosted
	}
	if !l.Marked && m.State.Roster != nil { // the group has grown too large for one
		s = m.edit()
		s.Roster, s.Members, s.Ledger, s.Unconfirmed = nil, nil, Ledger{}, false
	}
	if l.Marked {
		m.signal(m.Owner, AskSignal)
	}
	return nil
}

func (m *Machine) takeRosterLetter(e Received) {
	r, key := e.Letter.Roster, e.Letter.Key
	if !m.State.IsJoined() {
		if !m.join(e, e.Letter.Peer, r) {
			return
		}
		m.signal(m.Owner, AskSignal)
	}
	switch s := m.State; {
	case s.accepts(r):
		logKeys := e.LogKeys
		if key.Epoch() != r.Epoch { // a stored letter may hold a key of another epoch
			key, logKeys = nil, nil
		}
		if r.IsHosted() && !s.IsHosted() { // the letter may be old
			m.sync.hold()
		} else if s.IsHosted() && (s.Roster.ID != r.ID || !s.HasKey()) {
			m.sync.doubt()
		}
		m.adopt(r, key, logKeys)
	case !r.IsHosted() && (!s.IsHosted() || r.Epoch > s.Roster.Epoch): // the owner has been restored from a backup
		m.show(m.Owner, s.Roster)
	}
}

// takeRemoval forgets the keys, if the sender may remove the client and the signal is not outdated.
func (m *Machine) takeRemoval(l Letter) {
	s := m.State
	if !s.IsJoined() || m.owns() || l.Epoch <= s.Epoch() {
		return
	}
	if l.Peer == m.Owner {
		m.replace(s.ended())
	} else if s.IsAdmin(l.Peer) && !s.IsAdmin(m.Self) {
		m.replace(s.ended())
		m.State.EndedAdmins = s.Roster.Admins.Serial
	}
}

// answerAsk sends a member the key and the roster. The signal is done when they are on their way.
func (m *Machine) answerAsk(token int, l Letter) {
	s, peer := m.State, l.Peer
	if !m.owns() || !s.IsJoined() {
		m.done(token, nil)
		return
	}
	if invited := filter(s.Invited, func(i Invitation) bool { return i.Peer != peer }); len(invited) < len(s.Invited) && l.Epoch >= s.joinedIn(peer) {
		m.edit().Invited = invited
	}
	if s.Roster != nil && !slices.Contains(s.Asked, peer) {
		m.edit().Asked = append(slices.Clip(s.Asked), peer)
	}
	switch {
	case !m.maySupply(peer) || s.needsRepair():
		m.tell([]crypto.PublicKey{peer}, false)
	case s.Roster == nil:
		m.mail.add(Letter{Kind: KeyLetter, Peer: peer, Key: s.Latest()})
	default:
		m.mail.add(Letter{Kind: RosterLetter, Peer: peer, Key: s.Latest(), Roster: s.Roster})
	}
	m.mail.await(Done{Token: token})
}

// serveLetter handles a letter whose comparison has ended, and reports whether there was one.
func (m *Machine) serveLetter() bool {
	w, ok := m.takeWaiter(func(w waiter) bool { return w.op == 0 })
	if !ok {
		return false
	}
	if m.sync.verdict == failed && !errors.Is(m.sync.err, ErrUnsupported) {
		m.done(w.token, m.sync.err)
		return true
	}
	switch s, l := m.State, w.letter; {
	case !s.IsJoined():
	case l.Kind == RemovedSignal:
		m.takeRemoval(l)
	case l.Kind == AskSignal && s.Has(l.Peer):
		m.answerAsk(w.token, l)
		return true
	case l.Kind == NeedKeySignal && m.sync.verdict == same && m.maySupply(l.Peer) && m.mail.mayHelp(l.Peer, s.Epoch(), m.env.Now):
		m.mail.help(l.Peer, s.Epoch(), m.env.Now)
		m.mail.add(Letter{Kind: Supply, Peer: l.Peer, Key: s.Latest()})
	case l.Kind == Evidence && l.Roster.Has(l.Peer):
		m.takeEvidence(l)
	}
	m.done(w.token, nil)
	return true
}

// maySupply reports whether a key may be given the current key. The owner always may, since it needs that for a repair.
func (m *Machine) maySupply(peer crypto.PublicKey) bool {
	return m.State.Err() == nil && m.State.Has(peer) || peer == m.Owner && m.State.HasKey()
}

// takeEvidence learns from a roster that a member has shown. The next roster then makes up for what the
// client has missed.
func (m *Machine) takeEvidence(l Letter) {
	s, r := m.State, l.Roster
	switch {
	case s.Roster == nil || !r.Has(m.Self):
		return
	case s.accepts(r) && (r.IsHosted() != s.IsHosted() || r.IsHosted() && r.Admins.Serial > s.Roster.Admins.Serial):
		m.adopt(r, nil, nil)
		m.sync.doubt()
	case s.IsAdmin(m.Self):
		if !s.Has(l.Peer) { // a roster that has overtaken an addition would pass for a removal
			l.Removals = nil
		}
		m.edit().Ledger = s.Ledger.merge(m.Self, s.Roster, r, l.Removals)
		m.sync.presented, m.sync.repairs = false, 0
	}
	if s = m.State; s.IsAdmin(m.Self) && !s.needsRepair() && m.mail.mayHelp(l.Peer, s.Epoch(), m.env.Now) {
		if s.Has(l.Peer) || s.Ledger.removedAt(l.Peer) > 0 { // it is the member that has missed something
			m.mail.help(l.Peer, s.Epoch(), m.env.Now)
			m.tell([]crypto.PublicKey{l.Peer}, false)
		}
	}
}
