// Package groups decides what a client does about one group (spec groups.md). A [Machine] takes events and
// returns effects. It has no I/O, cryptography, locks, clock or randomness: its driver verifies what comes in,
// and performs what goes out. The SDK has the same machine, and replays the traces of this package's simulator.
//
// Each step first records its event, and then starts whatever the result calls for. Nothing is remembered as
// "the next thing to do", so a machine that is rebuilt from its stored State after a crash carries on.
package groups

import (
	"slices"

	"github.com/sotto-relay/sotto/crypto"
)

// A Machine is one client's side of one group. It is not safe for concurrent use.
type Machine struct {
	Self      crypto.PublicKey
	Secondary bool // the client gets no letters, and does nothing unasked

	// The group's name. If only its address is known, the machine sets them when it finds the roster.
	Owner crypto.PublicKey
	ID    crypto.GroupID

	// State is nil if the group is unknown. The driver may replace it between steps. If it cannot store the
	// State that a step has made, it must discard the Machine.
	State *State

	env     Env
	effects []Effect
	edited  bool // State is a copy that belongs to this step

	isRead  bool // a secondary client has needed a comparison for its publications
	job     *job // the Fetch, Sign or Submit that is in progress
	sync    comparison
	calls   []*call  // changes, in order
	waiting []waiter // for a comparison
	invite  invitation
	mail    mailQueue
}

// Step handles an event.
func (m *Machine) Step(env Env, event Event) Output {
	m.effects, m.edited = nil, false
	m.enter(env)
	switch e := event.(type) {
	case Call:
		m.call(e)
	case Cancel:
		m.calls = filter(m.calls, func(c *call) bool { return c.token != e.Token })
		m.waiting = filter(m.waiting, func(w waiter) bool { return w.token != e.Token })
	case Received:
		m.receive(e)
	case Listed:
		m.listed(e)
	case Noticed:
		m.noticed(e)
	case Recorded:
		m.recorded(e)
	case Late:
		m.late()
	case Outdated:
		if m.State.IsJoined() && m.State.IsAdmin(m.Self) && m.State.Has(e.Member) {
			m.tell([]crypto.PublicKey{e.Member}, true)
		}
	case Decided:
		m.decided(e.Accept)
	case Fetched:
		m.fetched(m.takeJob(e.Err), e)
	case Signed:
		m.signed(m.takeJob(e.Err), e)
	case Submitted:
		m.submitted(m.takeJob(e.Err), e.Err)
	case Sent:
		m.sent(e.Failures)
	}
	for m.job == nil && m.advance() {
	}
	wake := earliest(m.recheck(), m.remind(), m.keyDeadline())
	m.post()
	return Output{m.edited, m.effects, wake}
}

// advance takes the most urgent step that needs no answer first, and reports whether there was one. Calls
// come before comparisons, or an admin could delay its own removal with a stream of changes.
func (m *Machine) advance() bool {
	return m.serveLetter() || m.serveLeave() || m.serveCall() || m.repair() || !m.invite.deciding && m.serveCompare() || m.fetch()
}

// enter notes a change of the connection. Letters that are not done are delivered again on the next one.
func (m *Machine) enter(env Env) {
	isNew := env.Login != m.sync.login
	if isNew {
		m.sync.reset(env.Login)
	} else if m.sync.lost {
		env.Status = Offline
	}
	if m.env = env; !isNew && env.Status != Offline {
		return
	}
	for _, w := range m.waiting {
		m.done(w.token, ErrDisconnected)
	}
	m.waiting = nil
	for _, c := range slices.Clone(m.calls) {
		if c.round = 0; c.isLetter() {
			m.finish(c, ErrDisconnected)
		}
	}
}

// takeJob ends the job that has been answered with err.
func (m *Machine) takeJob(err error) (j *job) {
	j, m.job = m.job, nil
	if err == ErrDisconnected && j.login == m.sync.login {
		m.sync.lost = true
		m.enter(m.env)
	}
	return j
}

// Holding reports whether publications must wait, because the client may have missed a removal while it was
// offline, or the relay has given notice of one.
func (m *Machine) Holding() bool {
	return m.State.IsJoined() && m.State.Roster != nil && (!m.sync.checked || m.sync.isStale())
}

// Err is State.Err, but also ErrRemoved while the relay says that the client has been taken off the roster. That is
// no proof, so the keys are kept.
func (m *Machine) Err() error {
	if m.sync.isUnlisted && m.State.IsJoined() {
		return ErrRemoved
	}
	return m.State.Err()
}

// InSync reports whether the relay had the client's roster when they were last compared on this connection.
func (m *Machine) InSync() bool { return m.sync.verdict == same && !m.sync.isStale() }

// Absence returns why the relay did not list the client when the rosters were last compared on this connection, or
// nil. It is ErrRemoved, or ErrNotHosted if the cause may also be that the relay has lost the roster.
func (m *Machine) Absence() error {
	if !m.State.IsJoined() || !m.State.IsHosted() || !m.sync.isUnlisted && m.sync.verdict != missing {
		return nil
	}
	return m.verdictError()
}

// IsIdle reports whether the machine waits for nothing. One without a State can then be discarded.
func (m *Machine) IsIdle() bool {
	return m.job == nil && len(m.calls)+len(m.waiting) == 0 && !m.invite.deciding && !m.mail.busy
}

// Changing returns the token of the change that is being signed or submitted, or zero.
func (m *Machine) Changing() int {
	if m.job == nil || m.job.call == nil || !m.job.call.op.IsChange() {
		return 0
	}
	return m.job.call.token
}

func (m *Machine) owns() bool { return m.Owner == m.Self }

// edit returns the State for modification. Its slices must be replaced, not changed.
func (m *Machine) edit() *State {
	if !m.edited {
		next := *m.State
		m.replace(&next)
	}
	return m.State
}

func (m *Machine) replace(s *State) { m.State, m.edited = s, true }

func (m *Machine) emit(e Effect) { m.effects = append(m.effects, e) }

func (m *Machine) done(token int, err error) { m.emit(Done{Token: token, Err: err}) }
