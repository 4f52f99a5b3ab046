// Package fanout implements what sessions do together: [Groups], [Topics] and matchmaking
// ([Games]). The three are independent, and none of them stores messages for absent sessions.
//
// The answer to a request is queued under the lock that makes its effect visible, so a confirmation
// precedes everything that it announces.
package fanout

import (
	"container/list"
	"context"

	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// shards is the number of locks over which group names and topics are spread.
const shards = 64

// A Conn is the connection behind a Member. Its methods are called from any goroutine, possibly
// under locks, and must not block.
type Conn interface {
	Address() msg.Address     // zero if it has none
	Context() context.Context // done when the connection begins to end
	Limited(limit string)     // see relay.Server.OnLimit
	Notify(n msg.Notice, f *sendq.Flusher)
	End(error)
}

// Limits bounds what one member may use. See the same fields of relay.DialectLimits.
type Limits struct {
	Groups, GroupMembers int
	Aliases, AliasChain  int
	Subscriptions        int
	Matches              int
}

// A Member is a session's part in groups, topics and games. It may be passed to only one call at a
// time. Its exported fields must be set before the first.
type Member struct {
	Conn    Conn
	Queue   *sendq.Queue
	Flusher *sendq.Flusher // flushes the queues that the member's calls push to
	Limits  *Limits

	groups  map[*group]struct{}           // guarded by Groups.moving
	aliases *int                          // unexpired ones that it made; guarded by Groups.moving
	games   map[msg.Address]*list.Element // guarded by Games.mu
	spaces  []*space                      // in which it has had subscriptions
	replays replayQueue
}

// exceeded reports a limit, and returns the refusal for it.
func (m *Member) exceeded(limit string, err error) *msg.Refusal {
	m.Conn.Limited(limit)
	return &msg.Refusal{Code: msg.CodeQuota, Err: err}
}

// reached reports whether n has reached a limit, which is absent unless it is positive.
func reached(n, limit int) bool { return limit > 0 && n >= limit }
