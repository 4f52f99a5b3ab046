package groups

import (
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// A member is given what it asks for so many times in an epoch, and again after helpPause.
const (
	helpBurst = 3
	helpPause = 10 * minute
)

// A mailQueue tracks outgoing letters. Those about changes are derived from State.Untold, so that they
// survive a crash. All others are repeated by some other rule if they are lost.
type mailQueue struct {
	busy    bool               // a Send is in progress
	active  bool               // a secondary client has made a change, and so has members to tell
	letters []Letter           // for the next Send
	left    uint32             // likewise
	sending []crypto.PublicKey // whose notices the Send in progress settles
	failing []crypto.PublicKey // whose notices wait for the next retry
	next    []Done             // calls that end with the next Send
	current []Done             // and with the one in progress
	helped  []help

	// leftDuring is the job that was in progress when left was set. If its request reached the relay after the Send,
	// it would count as a use of the group, and the relay would forget that the client has left. Looking at an
	// invitation does not count.
	leftDuring *job

	newcomers []crypto.PublicKey // whom the client adds, until they are told
	pushing   []crypto.PublicKey // those of them whom the Send in progress tells
}

type help struct {
	peer  crypto.PublicKey
	epoch uint32
	at    int64
}

// add queues a letter, in place of an earlier one like it.
func (q *mailQueue) add(l Letter) {
	q.letters = append(filter(q.letters, func(o Letter) bool { return o.Kind != l.Kind || o.Peer != l.Peer || idOf(o.Roster) != idOf(l.Roster) }), l)
}

func (q *mailQueue) await(d Done) { q.next = append(q.next, d) }

func (q *mailQueue) expectNewcomers(keys []crypto.PublicKey) {
	q.newcomers = append(without(q.newcomers, keys), keys...)
}

// markPushes marks the first of the letters that tell each newcomer of being added.
func (q *mailQueue) markPushes(letters []Letter) {
	untold := setOf(q.newcomers)
	for i, l := range letters {
		if untold[l.Peer] && (l.Kind == KeyLetter || l.Kind == RosterLetter || l.Kind == ChangedSignal) {
			letters[i].Push = true
			q.pushing = append(q.pushing, l.Peer)
			delete(untold, l.Peer)
		}
	}
	q.newcomers = without(q.newcomers, q.pushing)
}

func (q *mailQueue) mayHelp(peer crypto.PublicKey, epoch uint32, now int64) bool {
	recent := filter(q.helped, func(h help) bool { return h.peer == peer && h.epoch == epoch && now-h.at < helpPause })
	return len(recent) < helpBurst
}

func (q *mailQueue) help(peer crypto.PublicKey, epoch uint32, now int64) {
	q.helped = append(filter(q.helped, func(h help) bool { return h.epoch == epoch && now-h.at < helpPause }), help{peer, epoch, now})
}

func (m *Machine) signal(to crypto.PublicKey, kind Kind) {
	m.mail.add(signalOf(m.State, to, kind))
}

func signalOf(s *State, to crypto.PublicKey, kind Kind) Letter {
	return Letter{Kind: kind, Peer: to, Epoch: max(s.Epoch(), s.Ended)}
}

// show sends an admin a roster, with the removals that it bears out.
func (m *Machine) show(to crypto.PublicKey, r *roster.Roster) {
	m.mail.add(Letter{Kind: Evidence, Peer: to, Roster: r, Removals: m.State.Ledger.shownBy(r)})
}

// tell notes that some keys must be told how the group stands.
func (m *Machine) tell(peers []crypto.PublicKey, withKey bool) {
	if peers = without(peers, []crypto.PublicKey{m.Self}); len(peers) == 0 {
		return
	}
	s, pending := m.edit(), setOf(peers)
	s.Untold = slices.Clone(s.Untold)
	for i, n := range s.Untold {
		s.Untold[i].WithKey = n.WithKey || withKey && pending[n.Peer]
		delete(pending, n.Peer)
	}
	for _, k := range peers {
		if pending[k] {
			s.Untold = append(s.Untold, Notice{k, withKey})
			delete(pending, k)
		}
	}
	m.mail.active, m.mail.sending, m.mail.failing = true, without(m.mail.sending, peers), without(m.mail.failing, peers)
}

// isToAnnounce reports whether the client has to tell anybody of a roster that it has adopted. It need not if another
// device of its identity has signed that, or if it has only just got the group.
func (m *Machine) isToAnnounce(before *State, r *roster.Roster) bool {
	if !r.IsHosted() {
		return true
	}
	return before.Roster != nil && (r.Signer != m.Self || r.Serial == before.SignedSerial)
}

// announce notes who must be told of the difference from an earlier state. The roster's signer has to tell them. So
// does the owner, because members accept key letters only from the owner.
func (m *Machine) announce(before *State) {
	s := m.State
	isNew := idOf(s.Roster) != idOf(before.Roster)
	isSigner := isNew && s.IsHosted() && s.Roster.Signer == m.Self && before.Roster != nil
	if !m.owns() && !isSigner {
		return
	}
	m.tell(without(before.Members, s.Members), false)
	if isSigner {
		m.tell(append(slices.Clone(s.Members), m.Owner), false)
	}
	switch {
	case !m.owns():
	case s.Latest() != before.Latest() || (s.Roster == nil) != (before.Roster == nil):
		m.tell(s.Members, true)
	default:
		if m.tell(without(s.Members, before.Members), true); isNew {
			m.tell(s.Asked, false)
		}
	}
}

// lettersFor returns the letters that settle a notice. ok is false if it has to wait.
func (m *Machine) lettersFor(n Notice, mayShare bool) (letters []Letter, ok bool) {
	s, to := m.State, n.Peer
	signal := func(kind Kind) []Letter { return []Letter{signalOf(s, to, kind)} }
	switch {
	case s.HasEnded() && !m.owns():
		return signal(LeaveSignal), true
	case s.HasEnded():
		return signal(RemovedSignal), true
	case !s.IsAdmin(m.Self):
		return nil, true
	case !s.Has(to) && (s.Ledger.removedAt(to) > 0 || !s.IsHosted()): // a large group can lose more than the ledger holds
		return signal(RemovedSignal), true
	case !s.Has(to): // its addition was overtaken
		return nil, true
	case !m.owns():
		return signal(ChangedSignal), true
	case !mayShare:
		return nil, false
	}
	hasAsked := s.Roster != nil && slices.Contains(s.Asked, to)
	isInvited := slices.ContainsFunc(s.Invited, func(i Invitation) bool { return i.Peer == to })
	if n.WithKey && (!hasAsked || isInvited) || s.Roster == nil {
		letters = append(letters, Letter{Kind: KeyLetter, Peer: to, Key: s.Latest(), Marked: s.Roster != nil})
	}
	if hasAsked && (isInvited || s.Roster.Signer == m.Self) { // members fetch an admin's roster from the relay
		letters = append(letters, Letter{Kind: RosterLetter, Peer: to, Key: s.Latest(), Roster: s.Roster})
	} else if s.IsHosted() {
		letters = append(letters, signal(ChangedSignal)...)
	}
	return letters, true
}

// post sends what is queued, unless a Send is in progress or has to wait for a job.
func (m *Machine) post() {
	q, s := &m.mail, m.State
	if q.busy || m.job != nil && m.job == q.leftDuring && !m.job.fetch.Invitation {
		return
	}
	q.leftDuring = nil
	letters := filter(q.letters, func(l Letter) bool { return l.Key == nil || m.maySupply(l.Peer) })
	q.letters, q.sending, q.current, q.next = nil, nil, q.next, nil
	if s != nil && len(s.Untold) > 0 && (q.active || !m.Secondary) {
		mayShare, failing := s.Err() == nil && !s.needsRepair(), setOf(q.failing)
		for _, n := range s.Untold {
			if more, ok := m.lettersFor(n, mayShare); ok && !failing[n.Peer] {
				letters, q.sending = append(letters, more...), append(q.sending, n.Peer)
			}
		}
	}
	q.busy = len(letters) > 0 || q.left != 0
	if q.busy {
		q.markPushes(letters)
		m.emit(Send{Letters: letters, Left: q.left})
		q.left = 0
	} else {
		m.sent(nil)
	}
}

// sent settles the notices of a Send, and ends the calls that have waited for it.
func (m *Machine) sent(failures []Failure) {
	q := &m.mail
	told := setOf(q.sending)
	for _, f := range failures {
		if slices.Contains(q.pushing, f.Peer) { // the next attempt has to cause the push
			q.expectNewcomers([]crypto.PublicKey{f.Peer})
		}
		isUntold := m.State != nil && slices.ContainsFunc(m.State.Untold, func(n Notice) bool { return n.Peer == f.Peer })
		if !isUntold && m.owns() && m.State.Has(f.Peer) { // it had asked for the key
			m.tell([]crypto.PublicKey{f.Peer}, false)
		}
		if told[f.Peer] || !isUntold && m.owns() {
			q.failing = append(q.failing, f.Peer)
		}
		if delete(told, f.Peer); len(q.current) == 0 {
			m.emit(Report{f.Err})
		}
	}
	if len(told) > 0 {
		s := m.edit()
		s.Untold = filter(s.Untold, func(n Notice) bool { return !told[n.Peer] })
	}
	for _, d := range q.current {
		d.Failures = slices.Concat(d.Failures, failures)
		m.emit(d)
	}
	q.busy, q.sending, q.current, q.pushing = false, nil, nil, nil
}
