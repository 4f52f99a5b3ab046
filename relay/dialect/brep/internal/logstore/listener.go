package logstore

import (
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// maxPendingNotices is for how many groups a Listener keeps notices before the zero Notice replaces them.
const maxPendingNotices = 256

// A Listener sends one connection the notices of its key's rosters (spec logs.md, "Notices"). Most connections
// have one, so it is small, and has a goroutine only while notices are pending. It is safe for concurrent use.
type Listener struct {
	keeper   *keeper
	conn     host.Conn
	identity *crypto.Identity // the relay's
	key      crypto.PublicKey

	mu      sync.Mutex
	pending []logs.Notice // the latest of each group, or only the zero Notice
	sending bool          // a goroutine works through pending
}

// Listen has notices sent to a port whose peer has logged in with key, until Close is called.
func Listen(port *relay.Port, identity *crypto.Identity, key crypto.PublicKey) *Listener {
	_, conn := host.Of(port)
	l := &Listener{keeper: keeperOf(port), conn: conn, identity: identity, key: key}
	l.keeper.notifier.add(l)
	return l
}

// Close must be called when the connection ends.
func (l *Listener) Close() { l.keeper.notifier.remove(l) }

// tell queues a notice. It does not block, and may be called only by a task of the server.
func (l *Listener) tell(n logs.Notice) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending = withNotice(l.pending, n)
	if !l.sending {
		l.sending = true
		l.keeper.Tasks.Go(l.send)
	}
}

// withNotice adds n to the pending notices, in place of those that it supersedes.
func withNotice(pending []logs.Notice, n logs.Notice) []logs.Notice {
	var anyRoster logs.Notice
	if len(pending) > 0 && pending[0] == anyRoster {
		return pending // it has yet to be sent, so it covers this change too
	}
	i := slices.IndexFunc(pending, func(other logs.Notice) bool { return other.Group == n.Group })
	switch {
	case i >= 0:
		pending[i] = n
		return pending
	case n == anyRoster || len(pending) == maxPendingNotices:
		return []logs.Notice{anyRoster}
	}
	return append(pending, n)
}

// next takes the oldest pending notice. If there is none, the sending goroutine must end.
func (l *Listener) next() (logs.Notice, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.pending) == 0 {
		l.pending = nil
		l.sending = false
		return logs.Notice{}, false
	}
	n := l.pending[0]
	l.pending = l.pending[1:]
	return n, true
}

// send sends the pending notices as pages, because a full queue neither drops those nor ends the connection.
func (l *Listener) send() {
	for l.conn.WaitForSmallRoom() {
		n, ok := l.next()
		if !ok {
			return
		}
		n, ok = l.applyPolicy(n)
		if ok {
			f := frame.Brep{Type: frame.TypeResponse, Sender: l.identity.Public(), Payload: n.Encode()}
			l.conn.SendPage(f.Append(nil), nil)
		}
	}
}

// applyPolicy returns the notice that the peer may get in place of n, if any.
func (l *Listener) applyPolicy(n logs.Notice) (logs.Notice, bool) {
	if n == (logs.Notice{}) {
		return n, true
	}
	err := l.conn.CheckRead(addressOf(n.Group.Roster()))
	if err == nil {
		return n, true
	}
	// A policy that has failed to decide must not hide a removal, and the zero Notice reveals no group.
	return logs.Notice{}, isUndecided(err)
}

// isUndecided reports whether a result of the policy, which may be nil, is a failure to decide.
func isUndecided(err error) bool {
	code := relay.AsRefusal(err).Code
	return code == relay.CodeOverloaded || code == relay.CodeInternal
}
