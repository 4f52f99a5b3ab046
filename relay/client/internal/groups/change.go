package groups

import (
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// How often a change is submitted while others keep coming first, and how often at a relay that lacks the
// client's roster, which more likely means that the client has been removed.
const (
	maxAttempts       = 32
	maxRepairAttempts = 2
)

// patientAttempts is how often the owner retries after an admin has changed the roster first, before it overrules the admin.
const patientAttempts = 8

// A call is a change that the application or a letter has asked for.
type call struct {
	token    int
	op       Op
	keys     []crypto.PublicKey
	epoch    uint32 // in which a member has left, or to which an Add is tied
	again    bool   // it had not acknowledged a second invitation by then
	yielded  bool   // a leaving member has been queued before it
	round    int    // of the comparison that it waits for, or zero
	attempts int    // that the relay has refused

	roster      [16]byte // of a Reseal
	acceptsLoss bool
	signsAgain  bool
	waitsSince  int64 // for the current key, or zero
}

func (c *call) isLetter() bool { return c.op == removeLeaver || c.op == hostOnRequest }

// A job is a request to the driver.
type job struct {
	login int
	fetch Fetch
	had   [16]byte // the client's roster when the fetch began

	call   *call // nil if the client presents its own roster
	change change
	sign   Sign
	signed Signed
}

func (m *Machine) call(e Call) {
	if m.invite.deciding && e.Op != Leave { // an application that uses a group wants to be in it
		m.decided(true)
	}
	s := m.State
	switch {
	case e.Op == Compare && m.env.Status == Offline:
		m.done(e.Token, ErrDisconnected)
	case e.Op == Compare:
		m.waiting = append(m.waiting, waiter{token: e.Token, op: Compare, round: m.sync.retry()})
	case e.Op == Leave:
		m.leave(e.Token)
	case e.Op == Host && !m.owns():
		if !s.HasEnded() { // without a State, the client may have ignored its invitation
			m.mail.add(Letter{Kind: HostSignal, Peer: m.Owner, Epoch: s.Epoch()})
		}
		m.done(e.Token, nil)
	case (e.Op == SetAdmins || e.Op == Move) && !m.owns():
		m.done(e.Token, ErrNotOwner)
	default:
		c := &call{token: e.Token, op: e.Op, keys: e.Keys, epoch: e.Epoch, roster: e.Roster, acceptsLoss: e.AcceptsLoss}
		c.signsAgain = e.SignsAgain
		m.calls = append(m.calls, c)
	}
}

// MayChange returns nil if the client is the owner or an admin, as far as it knows.
func (m *Machine) MayChange() error {
	switch s := m.State; {
	case s == nil && m.owns():
		return ErrNoKey
	case s.HasEnded():
		return ErrRemoved
	case !s.IsAdmin(m.Self):
		return ErrNotOwner
	}
	return nil
}

// serveCall starts or ends the first call, unless that has to wait.
func (m *Machine) serveCall() bool {
	if i := slices.IndexFunc(m.calls, (*call).isLetter); i >= 0 && m.invite.deciding { // it must not block the inbox
		m.finish(m.calls[i], nil)
		return true
	} else if len(m.calls) == 0 || m.invite.deciding {
		return false
	}
	c, s := m.calls[0], m.State
	if c.op == Create {
		m.start(c, change{rekey: true})
		return true
	}
	hosted := s.IsHosted() || m.env.Status == Online && m.sync.verdict == behind || c.op == Host || c.op == hostOnRequest || c.op == Move || c.op == SetAdmins && len(c.keys) > 0
	switch m.env.Status {
	case Connecting:
		return false
	case Offline:
		if hosted && m.MayChange() == nil {
			return false
		}
	case Online: // a restored owner, or an admin that has just been appointed, may not know that the roster is hosted
		if m.sync.verdict == unknown || c.round == 0 && (hosted || m.MayChange() != nil) {
			c.round = m.sync.request()
			for _, later := range m.calls { // so that a stranger's signals do not cost one comparison each
				if later.round == 0 && later.isLetter() {
					later.round = c.round
				}
			}
		}
		if !m.sync.has(c.round) {
			return false
		}
	}
	ch, isNeeded := m.changeFor(c)
	ch.hosted, ch.mayRekey = hosted, ch.mayRekey || c.acceptsLoss
	switch v := m.sync.verdict; {
	case !isNeeded:
		m.finish(c, nil)
	case m.MayChange() != nil:
		m.finish(c, m.MayChange())
	case c.op != Move && m.Moved() != nil:
		m.finish(c, m.Moved())
	case hosted && (v == failed || c.op != Move && (v == elsewhere || m.hasOutdatedMove())):
		m.finish(c, m.verdictError())
	case c.op == removeLeaver && !s.HasKey(): // a new epoch would have to do without the earlier log keys
		m.finish(c, ErrKeyLost)
	case m.wouldLoseLogs() && !c.acceptsLoss && !m.oustsWithholder(ch):
		return m.awaitKey(c)
	case c.op == Add && c.epoch != 0 && (s.KeyEpoch() != c.epoch || s.needsRepair()):
		m.finish(c, ErrNewEpoch)
	case c.op == Add && m.changesNothing(c, ch):
		m.inviteAgain(c)
	default:
		m.start(c, ch)
	}
	return true
}

// mayHaveLeft reports whether a listed key may have left the group. Such a key becomes a member again only if it
// joins in a later epoch. The relay knows of a departure if the key's client could tell it. An admin also processes
// an ordinary member's "leave" signal before it adds the key, but not the signal of another admin.
func (m *Machine) mayHaveLeft(k crypto.PublicKey) bool {
	return slices.Contains(m.sync.left, k) || !m.owns() && k != m.Self && slices.Contains(m.State.Admins(), k)
}

// changeFor returns what a call means for the present roster, if anything.
func (m *Machine) changeFor(c *call) (_ change, isNeeded bool) {
	s := m.State
	switch c.op {
	case Add:
		return change{add: c.keys, rekey: slices.ContainsFunc(c.keys, m.mayHaveLeft)}, true
	case Remove:
		return change{remove: c.keys, rekey: true}, true
	case SetAdmins:
		dismisses := len(without(s.Admins(), c.keys)) > 0 // the new epoch ends that admin's links, even if it is appointed again
		return change{admins: c.keys, setsAdmins: true, rekey: dismisses, mayRekey: true, move: c.signsAgain}, true
	case Share:
		return change{share: true}, true
	case Reseal:
		return change{}, s.IsHosted() && s.Roster.ID == c.roster && s.Err() == nil && !s.needsRepair() && m.sync.verdict == same
	case Host:
		return change{}, !s.IsHosted()
	case Move:
		return change{move: true, mayRekey: true}, m.sync.verdict != same || m.sync.forward != nil
	}
	peer := c.keys[0]
	if m.MayChange() != nil || !s.Has(peer) || peer == m.Owner {
		return change{}, false
	}
	if c.op == hostOnRequest {
		if s.IsHosted() && m.owns() {
			m.tell(c.keys, false)
		}
		return change{}, m.owns() && !s.IsHosted()
	}
	if s.joinedIn(peer) > c.epoch { // it has been added since
		return change{}, false
	}
	isAddedAgain := c.again || slices.Contains(s.Invited, Invitation{peer, true})
	if isAddedAgain && s.joinedIn(peer) == c.epoch { // it left before it saw that, and needs a later epoch to return
		return change{add: c.keys, rekey: true}, true
	}
	return change{remove: c.keys, rekey: true}, m.owns() || !s.IsAdmin(peer)
}

// repair starts what is due without a call, and reports whether there was anything.
func (m *Machine) repair() bool {
	s, c := m.State, &m.sync
	if !s.IsJoined() || c.repairs >= maxAttempts || m.Moved() != nil {
		return false
	}
	isAdmin := s.IsAdmin(m.Self)
	switch {
	case !s.IsHosted() && (c.verdict != behind || s.Roster == nil):
		lacksRoster := s.Roster == nil && len(s.Members) <= roster.MaxMembers // the group was stored without one
		if !isAdmin || m.Secondary || !lacksRoster && !s.needsRepair() && s.HasKey() {
			return false
		}
	case m.env.Status != Online || c.verdict != same && c.verdict != behind && c.verdict != missing:
		return false
	case isAdmin && s.needsRepair():
	case c.verdict == same:
		return false
	case m.mayPresent():
		m.job = &job{login: c.login}
		m.emit(Submit{Roster: s.Roster, Repair: true})
		return true
	case !isAdmin:
		return false
	}
	if m.wouldLoseLogs() && c.verdict != missing { // otherwise the relay has no logs
		return false
	}
	m.start(&call{op: repair, attempts: c.repairs}, change{mayRekey: true, hosted: s.IsHosted() || c.verdict == behind})
	return true
}

// mayPresent reports whether the client's roster can replace the relay's as it is, without losing anybody.
func (m *Machine) mayPresent() bool {
	s, c := m.State, &m.sync
	return !c.presented && len(s.Roster.KeyBlock) > 0 &&
		(c.verdict == missing || s.Roster.Replaces(c.theirs, true) && len(s.Ledger.newcomers(s.Roster, c.theirs)) == 0)
}

// start has the result of a change signed.
func (m *Machine) start(c *call, ch change) {
	s := m.State
	if c.op == Create {
		s = &State{Owner: m.Owner}
	}
	ch.isAutomatic = c.op == repair || c.isLetter()
	if f := m.sync.forward; f != nil {
		ch.above = f.Serial
	}
	d, err := draft(s, m.Self, m.ID, ch, m.env)
	if err != nil {
		m.finish(c, err)
		return
	}
	if ch.hosted && m.owns() && d.Draft.Admins.Serial > s.SignedAdmins {
		m.edit().SignedAdmins = d.Draft.Admins.Serial
	}
	if ch.hosted && d.Key == nil {
		m.edit().SignedEpoch = d.Draft.Epoch
	}
	if ch.hosted {
		m.edit().SignedSerial = d.Draft.Serial
	}
	m.mail.expectNewcomers(filter(ch.add, func(k crypto.PublicKey) bool { return !s.Has(k) }))
	m.job = &job{login: m.sync.login, call: c, change: ch, sign: d}
	m.emit(d)
}

// signed submits a hosted roster, and commits any other. A call whose draft is out of date starts again.
func (m *Machine) signed(j *job, e Signed) {
	s := m.State
	switch j.signed = e; {
	case e.Err == ErrDisconnected: // during a lookup of cards
	case e.Err != nil:
		m.finish(j.call, e.Err)
	case j.call.op == Create:
		m.replace(&State{Owner: m.Owner})
		m.commit(j)
	case !s.IsJoined() || idOf(s.Roster) != idOf(j.sign.Base):
	case !j.change.hosted:
		m.commit(j)
	case j.login == m.sync.login && m.env.Status == Online:
		m.job = j
		m.emit(m.submission(j))
	}
}

// submission returns how a roster that has been signed is submitted.
func (m *Machine) submission(j *job) Submit {
	r, base := j.signed.Roster, j.sign.Base
	if m.sync.verdict == behind || m.State.IsHosted() && m.sync.verdict != same {
		return Submit{Roster: r, Repair: true}
	}
	// A roster that dismisses an admin need not follow the relay's roster, so the admin cannot block it by changing
	// the roster first. Overruling is the last resort, since the replaced roster may have the only copy of a key
	// under which members have posted. The owner's other devices are never overruled.
	overrules := j.call.attempts >= patientAttempts && base != nil && base.Signer != m.Owner &&
		len(without(base.Admins.Keys, r.Admins.Keys)) > 0
	if overrules {
		return Submit{Roster: r, Repair: true, Basis: base.Admins.Serial}
	}
	return Submit{Roster: r}
}

func rosterOf(s *State) *roster.Roster {
	if s == nil {
		return nil
	}
	return s.Roster
}

func idOf(r *roster.Roster) (id [16]byte) {
	if r != nil {
		id = r.ID
	}
	return id
}

// submitted takes the relay's answer. If that was lost, the next comparison shows what has happened.
func (m *Machine) submitted(j *job, err error) {
	c, wasSame := &m.sync, m.sync.verdict == same || m.sync.verdict == unknown
	switch {
	case j.login != c.login || c.lost || !m.State.IsJoined():
	case j.call == nil:
		m.presented(err)
	case err == nil && m.State.accepts(j.signed.Roster):
		m.commit(j)
		c.verdict, c.repairs = same, 0
		c.forward = nil
	case err == nil: // a letter has brought a later roster, which may have overtaken this one
		c.doubt()
	case err != ErrOutrun:
		m.finish(j.call, err)
		c.doubt()
	default:
		if j.call.attempts++; j.call.op == repair {
			c.repairs++
		}
		if !wasSame && j.call.attempts >= maxRepairAttempts {
			c.repairs = maxAttempts
			m.finish(j.call, m.verdictError())
			return
		} else if j.call.attempts >= maxAttempts {
			m.finish(j.call, err)
		}
		c.doubt()
	}
}

// presented takes the relay's answer to the client's own roster.
func (m *Machine) presented(err error) {
	s, c := m.State, &m.sync
	if err == nil {
		c.forward = nil
	}
	switch {
	case c.verdict == unknown: // a letter has brought another roster
	case err == ErrOutrun:
		c.presented = true
		c.isDropped = c.isDropped || c.verdict == missing // the relay has a later roster without the client
		c.doubt()
	case err != nil:
		c.conclude(failed, err)
		m.emit(Report{err})
	case c.verdict == missing:
		c.verdict = same
	case s.IsAdmin(m.Self): // members may have taken the relay's roster for the latest
		c.verdict = same
		m.tell(append(slices.Clone(s.Members), m.Owner), false)
	default:
		c.verdict = same
		for _, admin := range append(slices.Clone(s.Admins()), m.Owner) {
			m.signal(admin, ChangedSignal)
		}
	}
}

// commit makes a change the client's own. Its call ends when the members have been told.
func (m *Machine) commit(j *job) {
	before, e := *m.State, j.signed
	s := m.edit()
	s.Ledger.Overtaken = nil
	for _, k := range without(j.change.remove, []crypto.PublicKey{m.Owner}) {
		s.Ledger = s.Ledger.withRemoval(k, e.Key.Epoch())
	}
	if s.setMembers(keysOf(j.sign.Draft.Members)); e.Roster != nil {
		s.adopt(m.Self, e.Roster, e.Key, e.LogKeys, m.env.Now)
		s.LacksLogKeys = false
	} else {
		s.Roster, s.Invited, s.Ledger = nil, nil, Ledger{Missed: e.Key.Epoch()}
		s.addKey(e.Key, m.env.Now)
	}
	isVoluntary := j.call.op == removeLeaver || j.call.op == Add || j.call.op == SetAdmins
	if isVoluntary && s.Epoch() > before.Epoch() && idOf(j.sign.Base) == idOf(before.Roster) && !before.needsRepair() {
		m.emit(Departed{From: before.Epoch(), To: s.Epoch()})
	}
	m.announce(&before)
	m.tell(j.sign.Renew, true)
	if added := without(j.change.add, []crypto.PublicKey{m.Owner}); m.owns() && len(added) > 0 && e.Roster != nil {
		wasListed, isAdded := setOf(before.Members), setOf(added)
		s.Invited = filter(s.Invited, func(i Invitation) bool { return !isAdded[i.Peer] })
		for _, k := range s.Members {
			if isAdded[k] {
				s.Invited = append(s.Invited, Invitation{k, wasListed[k] && j.call.op == Add})
			}
		}
		s.schedule(m.env.Now, firstPause)
	}
	if j.call.op == repair || !m.withdraw(j.call) {
		return
	}
	done := Done{Token: j.call.token}
	if !m.owns() { // the owner's letters fail for the same members
		done.Failures = e.Unsealed
	}
	m.mail.await(done)
}

// finish ends a call that has changed nothing.
func (m *Machine) finish(c *call, err error) {
	if c.op == repair {
		m.sync.repairs = maxAttempts
		m.emit(Report{err})
	} else if m.withdraw(c) {
		m.done(c.token, err)
	}
}

// withdraw removes a call from the queue, and reports whether it was still there.
func (m *Machine) withdraw(c *call) bool {
	n := len(m.calls)
	m.calls = without(m.calls, []*call{c})
	return len(m.calls) < n
}
