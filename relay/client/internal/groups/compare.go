package groups

import (
	"cmp"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/unsupported"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// smallGroup is the most members for which a whole key block costs so little that everybody fetches it.
const smallGroup = 8

// A verdict is the result of comparing the client's roster with the relay's.
type verdict uint8

const (
	unknown   verdict = iota
	same              // the relay has the client's roster
	behind            // it has an older one
	missing           // it has none that lists the client
	elsewhere         // the client's roster names another relay
	failed
)

// A comparison tracks what is known of the relay's roster. Fetches are numbered, and whoever needs a fresh
// verdict waits for the next number.
type comparison struct {
	started, finished, needed int

	// These apply to one connection.
	login     int
	lost      bool // a request has failed with ErrDisconnected
	checked   bool // publications need not wait
	checkAt   int  // the first fetch that can set checked
	verdict   verdict
	theirs    *roster.Roster     // if the verdict is behind; it may also be set if that is elsewhere
	err       error              // if it is failed
	whole     bool               // the next fetch needs the whole key block
	presented bool               // the relay has refused the client's roster
	repairs   int                // that have failed
	failedAt  int64              // when a fetch last did
	isUsed    bool               // the relay has listed the group as one that the client's key uses
	left      []crypto.PublicKey // see Fetched.Left
	framed    []crypto.PublicKey // see Fetched.Framed
	withheld  bool               // see Fetched.Withheld
	forward   *Forward           // see Fetched.Forward

	// The relay's notices also apply to one connection.
	freshAt    int  // the first fetch that has begun after the latest notice of another epoch, or zero
	answered   int  // the latest fetch whose roster has been taken in
	isDropped  bool // the latest notice, or the refusal of its roster, has reported the client's removal
	isUnlisted bool // and a fetch has confirmed that
}

func (c *comparison) reset(login int) {
	*c = comparison{started: c.started, finished: c.started, needed: c.started, login: login}
}

// request asks for a fetch that starts from now on, and returns its number.
func (c *comparison) request() int {
	c.needed = c.started + 1
	return c.needed
}

// retry is request, and also allows repairs that have failed to be tried again.
func (c *comparison) retry() int {
	c.presented, c.repairs = false, 0
	return c.request()
}

// doubt discards the verdict.
func (c *comparison) doubt() {
	c.verdict = unknown
	c.request()
}

// hold is doubt, and also has publications wait for the new verdict.
func (c *comparison) hold() {
	c.doubt()
	c.checked, c.checkAt = false, c.needed
}

func (c *comparison) conclude(v verdict, err error) {
	c.finished, c.verdict, c.err, c.whole = c.started, v, err, false
	c.checked = c.checked || c.finished >= c.checkAt
}

// isStale reports whether the relay has given notice of an epoch that the client has not looked at.
func (c *comparison) isStale() bool { return c.answered < c.freshAt }

// isDisputed reports whether the relay has a roster that the admins should know to be outdated.
func (c *comparison) isDisputed() bool {
	return c.verdict == behind || c.verdict == missing && c.presented || c.verdict == elsewhere && c.theirs != nil
}

// has reports whether there is a verdict from the fetch with a given number or a later one.
func (c *comparison) has(round int) bool { return c.verdict != unknown && c.finished >= round }

// A waiter is a letter, or a call of Compare or Leave, that needs a fresh verdict.
type waiter struct {
	token  int
	op     Op // zero for a letter
	letter Letter
	round  int
}

// listed takes the relay's list in place of a comparison, if it shows nothing new.
func (m *Machine) listed(e Listed) {
	m.sync.isUsed = e.Used
	switch s := m.State; {
	case s.HasEnded() && m.owns():
	case e.Left && !s.IsJoined():
		m.repeatLeaving()
	case !s.IsHosted() || s.Roster.ID != e.Roster || s.Roster.Relay != m.env.Relay || !e.Used || !s.HasKey() || s.LacksLogKeys || m.lacksBlock():
		m.sync.request()
	case m.sync.verdict == unknown && m.sync.finished >= m.sync.needed:
		m.sync.conclude(same, nil)
	}
}

// late looks for a key or a roster that the client has missed.
func (m *Machine) late() {
	switch {
	case !m.State.IsJoined():
	case m.State.IsHosted():
		m.isRead = true
		m.sync.request()
	case !m.owns() && !m.Secondary:
		m.signal(m.Owner, AskSignal)
	}
}

// wantsBlock reports whether the client keeps the whole key block of each roster.
func (m *Machine) wantsBlock() bool {
	s := m.State
	return m.owns() || s.IsJoined() && s.Roster != nil && (s.IsAdmin(m.Self) || len(s.Members) <= smallGroup)
}

func (m *Machine) lacksBlock() bool { return m.wantsBlock() && len(m.State.Roster.KeyBlock) == 0 }

// fetch starts a comparison if one is needed.
func (m *Machine) fetch() bool {
	s, c := m.State, &m.sync
	if m.env.Status != Online {
		return false
	}
	isHere := s.IsHosted() && s.Roster.Relay == m.env.Relay
	if !c.checked && !m.env.Listing && c.finished >= c.needed { // the first comparison after a login
		mayBeHere := isHere || s.IsHosted() && m.Secondary // or else the list would have shown a move
		if c.checked = !mayBeHere || !m.env.Logs; !c.checked && (!m.Secondary || m.isRead) {
			c.request()
		}
	}
	if c.finished >= c.needed {
		return false
	}
	if c.started++; !m.env.Logs {
		c.answered = c.started
		c.conclude(failed, unsupported.WithReason(ErrUnsupported, m.env.WhyNoLogs))
		return true
	}
	f := Fetch{Whole: c.whole || m.wantsBlock() || isHere && !s.HasKey(), Joined: s.IsJoined()}
	if isHere && (f.Whole && len(s.Roster.KeyBlock) > 0 || !f.Whole && !s.LacksLogKeys) {
		f.Have = s.Roster
	}
	if key := s.Latest(); key != nil {
		f.Candidates = append(f.Candidates, key)
	}
	for _, w := range m.waiting {
		if w.letter.Key != nil {
			f.Candidates = append(f.Candidates, w.letter.Key)
		}
	}
	isAsked := slices.ContainsFunc(m.waiting, func(w waiter) bool { return w.op != 0 })
	for _, call := range m.calls {
		isAsked = isAsked || !call.isLetter()
		if call.op == Add {
			f.Adding = append(f.Adding, without(call.keys, f.Adding)...)
		}
	}
	f.Invitation = !f.Joined && !m.owns() && !c.isUsed && !isAsked
	c.verdict, m.job = unknown, &job{login: c.login, fetch: f, had: idOf(rosterOf(s))}
	m.emit(f)
	return true
}

// fetched concludes a comparison, unless another fetch has to complete it.
func (m *Machine) fetched(j *job, e Fetched) {
	r, c := e.Roster, &m.sync
	wasOvertaken := j.had != idOf(rosterOf(m.State))
	switch {
	case j.login != c.login || c.lost:
		return
	case e.Err != nil:
		c.failedAt = m.env.Now
		c.conclude(failed, e.Err)
		m.emit(Report{e.Err})
		return
	case r == nil:
	case m.State.IsJoined() && !m.State.accepts(r):
		m.keepRemovals(r, e.LogKeys)
	case !j.fetch.Whole && e.Key == nil && m.State.IsJoined() && !m.State.keepsKey(r):
		c.whole = true // only that can show which key belongs to the roster
		return
	default:
		m.keepRemovals(r, e.LogKeys)
		m.takeRoster(e)
	}
	if wasOvertaken && m.State.IsJoined() && idOf(r) != idOf(m.State.Roster) {
		c.whole = false // a letter has brought a roster that the relay may have got after it answered, so ask again
		return
	}
	c.answered, c.left = c.started, e.Left
	c.framed = e.Framed
	c.forward = e.Forward
	c.withheld = e.Withheld && idOf(r) == idOf(rosterOf(m.State))
	m.confirmRemoval(r != nil)
	switch s := m.State; {
	case !s.IsJoined() || !s.IsHosted() && r == nil:
		c.conclude(missing, nil)
	case s.IsHosted() && s.Roster.Relay != m.env.Relay:
		c.conclude(elsewhere, nil)
		c.theirs = r
	case r == nil:
		c.conclude(missing, nil)
	case r.ID != s.Roster.ID:
		c.conclude(behind, nil)
		if c.theirs = r; s.IsAdmin(m.Self) {
			m.edit().Ledger = s.Ledger.merge(m.Self, s.Roster, r, s.Ledger.departures(s.Roster, r))
			if s.IsAdmin(r.Signer) { // the repair's key block must open the relay's logs
				m.State.LogKeys = s.LogKeys.With(e.LogKeys)
			}
		}
	case j.fetch.Whole && s.LacksLogKeys && s.HasKey() && !slices.Contains(j.fetch.Candidates, s.Latest()):
		c.checked, c.whole = true, true // the key has come meanwhile
	case j.fetch.Whole:
		if c.conclude(same, nil); s.LacksLogKeys && s.HasKey() { // there are no more to be had
			m.edit().LacksLogKeys = false
		}
	case e.Recorded && !j.fetch.Joined && s.HasKey() && !s.LacksLogKeys && !s.IsAdmin(m.Self):
		c.conclude(same, nil) // a new device may have many groups to fetch, so the whole block waits until it is due
	case m.lacksBlock() || s.LacksLogKeys || !s.HasKey():
		c.checked, c.whole = true, j.fetch.Have == nil && !j.fetch.Invitation
	default:
		c.conclude(same, nil)
	}
}

// takeRoster adopts a roster from the relay that is not older than the client's.
func (m *Machine) takeRoster(e Fetched) {
	r := e.Roster
	if m.Owner, m.ID = r.Admins.Owner, r.Admins.Group; !m.State.IsJoined() {
		inviter := r.Signer
		if i := slices.IndexFunc(m.waiting, func(w waiter) bool { return w.letter.Kind == ChangedSignal && r.IsAdmin(w.letter.Peer) }); i >= 0 {
			inviter = m.waiting[i].letter.Peer
		}
		offer := Fetched{Roster: withoutBlock(r), Key: e.Key, LogKeys: last(e.LogKeys, 1)} // a stranger must not cost much
		if e.Recorded && m.State == nil && !m.invite.deciding && !m.isRefusing() {
			m.replace(&State{Owner: m.Owner})
		} else if !m.join(offer, inviter, r) {
			return
		}
	}
	m.adopt(r, e.Key, e.LogKeys)
	if e.Complete && m.State.LacksLogKeys {
		m.edit().LacksLogKeys = false
	}
}

// adopt makes an accepted roster the client's, and notes who has to be told of it.
func (m *Machine) adopt(r *roster.Roster, key *crypto.GroupKey, logKeys roster.LogKeys) {
	before := *m.State
	isKnown := before.Roster != nil && before.Roster.ID == r.ID
	hasNewLogKeys := r.IsHosted() && len(before.LogKeys.With(logKeys)) > len(before.LogKeys)
	if isKnown && len(r.KeyBlock) <= len(before.Roster.KeyBlock) && (key == nil || before.HasKey()) && !hasNewLogKeys {
		return
	}
	m.edit().adopt(m.Self, r, key, logKeys, m.env.Now)
	if !isKnown {
		m.sync.presented = false
		m.hasten()
	}
	if m.isToAnnounce(&before, r) {
		m.announce(&before)
	}
}

// verdictError returns nil if the relay has the client's roster, and otherwise why it has not.
func (m *Machine) verdictError() error {
	switch v := m.sync.verdict; {
	case m.State.HasEnded(), m.sync.isUnlisted:
		return ErrRemoved
	case v == failed:
		return m.sync.err
	case v == elsewhere:
		return cmp.Or(m.Moved(), ErrOtherRelay)
	case v == behind:
		return ErrBehind
	case v == missing && m.State.IsHosted() && (m.sync.presented || m.sync.repairs > 0):
		return ErrRemoved
	case v == missing:
		return ErrNotHosted
	case m.hasOutdatedMove():
		return ErrOutdatedMove
	}
	return nil
}

// serveCompare answers a call of Compare whose verdict has come.
func (m *Machine) serveCompare() bool {
	w, ok := m.takeWaiter(func(w waiter) bool { return w.op == Compare })
	if ok {
		m.done(w.token, m.verdictError())
	}
	return ok
}

// takeWaiter removes and returns the first waiter of a sort whose verdict has come.
func (m *Machine) takeWaiter(isWanted func(waiter) bool) (w waiter, ok bool) {
	i := slices.IndexFunc(m.waiting, func(w waiter) bool { return isWanted(w) && m.sync.has(w.round) })
	if i < 0 {
		return w, false
	}
	w = m.waiting[i]
	m.waiting = slices.Delete(m.waiting, i, i+1)
	return w, true
}
