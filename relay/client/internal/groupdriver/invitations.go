package groupdriver

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// Anybody can put any key on a roster, so fetching the rosters of invitations has an allowance (spec groups.md,
// "Invitations"). Those that are accepted cost nothing.
const (
	invitationBurst = 64 << 10 // bytes
	invitationRate  = 1 << 10  // bytes a second
	fetchOverhead   = 400      // bytes of the request, and of the reply's header

	maxInvitationFetches = 4    // at a time; each may overdraw the allowance
	maxPostponed         = 1024 // the next login lists the others again
	resumePause          = 10 * time.Millisecond
)

// An invitationQueue paces the fetches of invitations. It is safe for concurrent use.
type invitationQueue struct {
	slots Lock
	woken chan struct{} // with a capacity of one

	mu        sync.Mutex
	spent     int // of the allowance, at the time since
	since     time.Time
	postponed []logs.Group // the latest last
}

func newInvitationQueue() *invitationQueue {
	return &invitationQueue{slots: make(Lock, maxInvitationFetches), woken: make(chan struct{}, 1)}
}

// charge adds to what has been spent. A negative size is a refund.
func (q *invitationQueue) charge(size int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.spent, q.since = max(0, q.spentNow()+size), time.Now()
	q.wake()
}

// spentNow and wait need mu.
func (q *invitationQueue) spentNow() int {
	return max(0, q.spent-int(min(time.Since(q.since), 24*time.Hour).Seconds()*invitationRate))
}

// wait returns the time until something is left of the allowance.
func (q *invitationQueue) wait() time.Duration {
	return time.Duration(q.spentNow()+1-invitationBurst) * time.Second / invitationRate
}

func (q *invitationQueue) wake() {
	select {
	case q.woken <- struct{}{}:
	default:
	}
}

// postpone reports whether the allowance is used up, and in that case remembers a group for later.
func (q *invitationQueue) postpone(address logs.Group) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.wait() <= 0 {
		return false
	}
	others := slices.DeleteFunc(q.postponed, func(a logs.Group) bool { return a == address })
	q.postponed = append(others[max(0, len(others)+1-maxPostponed):], address)
	q.wake()
	return true
}

// run calls resume for the postponed groups as the allowance permits, until ctx ends. The latest comes first, so
// that a new invitation need not wait for a stranger's old ones.
func (q *invitationQueue) run(ctx context.Context, resume func(logs.Group)) {
	for {
		address, wait, ok := q.next()
		var due <-chan time.Time
		woken := q.woken
		switch {
		case ok:
			resume(address)
			due, woken = time.After(resumePause), nil // its fetch has yet to be charged
		case wait > 0:
			due = time.After(wait)
		}
		select {
		case <-due:
		case <-woken:
		case <-ctx.Done():
			return
		}
	}
}

// next takes the group whose turn it is. Otherwise it returns the time until then, which is zero if there is none.
func (q *invitationQueue) next() (address logs.Group, wait time.Duration, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	last := len(q.postponed) - 1
	if last < 0 {
		return address, 0, false
	}
	if wait := q.wait(); wait > 0 {
		return address, wait, false
	}
	address, q.postponed = q.postponed[last], q.postponed[:last]
	return address, 0, true
}
