// Package fanout implements what sessions do together: [Groups], [Topics], matchmaking ([Games])
// and presence ([Watches]). The four are independent, and none of them stores messages for absent sessions.
//
// The answer to a request is queued under the lock that makes its effect visible, so a confirmation
// precedes everything that it announces.
//
// Publishing never waits for a group to be renamed: it finds the group by either name, locks it, and
// follows it if its members have moved on. There is no lock over all topics. Retained values are read
// at the start and written in the background, so a crash loses the latest ones, and a shutdown none.
//
// Presence reports state, not history. A watcher with many unread replies is skipped and gets the
// latest state later, so that others cannot overflow its queue by coming and going.
//
// Package clustered extends three of the four, and implements games again, so a change here may be needed there too.
package fanout

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"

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
	KeepsUp() bool            // see relay.Paced
	Notify(n msg.Notice, f *sendq.Flusher)
	End(error)
}

// Limits bounds what one member may use. See the same fields of relay.DialectLimits.
type Limits struct {
	Groups, GroupMembers int
	Aliases, AliasChain  int
	Subscriptions        int
	ShortFilters         int
	Matches, Watches     int
	OutboxBytes          int
}

// A Member is a session's part in groups, topics and games. It may be passed to only one call at a
// time. Its exported fields must be set before the first.
type Member struct {
	Conn    Conn
	Queue   *sendq.Queue
	Flusher *sendq.Flusher // flushes the queues that the member's calls push to
	Limits  *Limits

	// Ping asks the peer for a sign of life, and leaves the write to f. It is called under the same conditions as the methods of
	// Conn. If Ping is nil, the member is paired without a sign of life. Ping may be set at any time before the first match.
	Ping func(f *sendq.Flusher)

	groups  map[*group]struct{}           // guarded by Groups.moving
	aliases *int                          // unexpired ones that it made; guarded by Groups.moving
	games   map[msg.Address]*list.Element // guarded by Games.mu
	topics  *Topics                       // set before its first subscription
	spaces  []*space                      // spaces lists the spaces in which the member has had subscriptions.
	short   int                           // how many of its subscriptions have a short filter
	replays replayQueue

	visibleAs atomic.Pointer[msg.Address] // nil if the member is invisible
	watching  map[msg.Address]*subject
	pacing    sync.Mutex // see notifyPaced
}

// Visible reports whether m has made its address visible.
func (m *Member) Visible() bool { return m.visibleAs.Load() != nil }

// VisibleAs returns the address that m has made visible, which it may have given up since.
func (m *Member) VisibleAs() (a msg.Address, visible bool) {
	if p := m.visibleAs.Load(); p != nil {
		return *p, true
	}
	return a, false
}

// pacingDelay is the time after which a notice that found no room is tried again.
const pacingDelay = 250 * time.Millisecond

// notifyPaced passes on a notice and returns true, unless many replies are unread. This keeps others
// from overflowing the member's queue, which would end its connection.
func (m *Member) notifyPaced(n msg.Notice, f *sendq.Flusher) bool {
	m.pacing.Lock()
	defer m.pacing.Unlock()
	if m.Queue.Status().RepliesBacklogged {
		return false
	}
	m.Conn.Notify(n, f)
	return true
}

// exceeded reports a limit, and returns the refusal for it.
func (m *Member) exceeded(limit string, err error) *msg.Refusal {
	m.Conn.Limited(limit)
	return &msg.Refusal{Code: msg.CodeQuota, Err: err}
}

// reached reports whether n has reached a limit, which is absent unless it is positive.
func reached(n, limit int) bool { return limit > 0 && n >= limit }
