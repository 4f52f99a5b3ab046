package groupdriver

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// Anybody can put any key on a roster, so fetching the rosters of invitations has an allowance (spec groups.md,
// "Invitations"). Those that are accepted cost nothing.
const (
	invitationBurst = 64 << 10 // bytes
	invitationRate  = 1 << 10  // bytes a second
	fetchOverhead   = 400      // bytes of the request, and of the reply's header

	maxInvitationFetches = 4    // maxInvitationFetches limits simultaneous fetches. Each may overdraw the allowance.
	exemptRanks          = 4    // rows that are always fetched, since a stranger's signals may have used up the allowance
	maxPostponed         = 1024 // the next login lists the others again
	resumePause          = 10 * time.Millisecond
)

// An invitationQueue paces the fetches of invitations. It is safe for concurrent use.
type invitationQueue struct {
	tasks *Tasks
	woken chan struct{} // woken has a capacity of one.

	mu        sync.Mutex
	fetches   []func() // fetches wait for their turn. There is at most one for each group.
	workers   int
	spent     int // spent is how much of the allowance was used up at the time in since.
	since     time.Time
	postponed []invitation // the next first
}

// An invitation is a group to be fetched. Those of lower rank come first.
type invitation struct {
	address logs.Group
	rank    int // see logs.GroupRow; zero if a signal has reported it
}

func newInvitationQueue(tasks *Tasks) *invitationQueue {
	return &invitationQueue{tasks: tasks, woken: make(chan struct{}, 1)}
}

// inTurn calls fetch on another goroutine, after the earlier fetches have begun.
func (q *invitationQueue) inTurn(fetch func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.fetches = append(q.fetches, fetch)
	if q.workers < maxInvitationFetches {
		q.workers++
		q.tasks.Start(q.work)
	}
}

func (q *invitationQueue) work() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.fetches) > 0 {
		fetch := q.fetches[0]
		q.fetches = q.fetches[1:]
		q.mu.Unlock()
		fetch()
		q.mu.Lock()
	}
	q.fetches = nil
	q.workers--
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

func (q *invitationQueue) wake() { chans.Signal(q.woken) }

// postpone reports whether the allowance is used up, and in that case remembers an invitation for later. It goes
// before others of its rank, so that a new one need not wait for a stranger's old ones.
func (q *invitationQueue) postpone(next invitation) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.wait() <= 0 || next.rank > 0 && next.rank <= exemptRanks {
		return false
	}
	if i := slices.IndexFunc(q.postponed, func(p invitation) bool { return p.address == next.address }); i >= 0 {
		next.rank = cmp.Or(next.rank, q.postponed[i].rank)
		q.postponed = slices.Delete(q.postponed, i, i+1)
	}
	at, _ := slices.BinarySearchFunc(q.postponed, next.rank, func(p invitation, rank int) int { return cmp.Compare(p.rank, rank) })
	q.postponed = slices.Insert(q.postponed, at, next)
	q.postponed = q.postponed[:min(len(q.postponed), maxPostponed)]
	q.wake()
	return true
}

// run calls resume for the postponed groups as the allowance permits, until ctx ends.
func (q *invitationQueue) run(ctx context.Context, resume func(invitation)) {
	for {
		next, wait, ok := q.next()
		var due <-chan time.Time
		woken := q.woken
		switch {
		case ok:
			resume(next)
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
func (q *invitationQueue) next() (next invitation, wait time.Duration, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.postponed) == 0 {
		return next, 0, false
	}
	if wait := q.wait(); wait > 0 {
		return next, wait, false
	}
	next, q.postponed = q.postponed[0], q.postponed[1:]
	return next, 0, true
}

// fetchInvitation answers a Fetch of an invitation within the allowance for those. n is zero if the name is unknown.
func (d *Driver) fetchInvitation(conn *exchange.Conn, g *runningGroup, n Name, next invitation, f groups.Fetch) {
	if conn.Context.Err() != nil {
		d.answer(g)(groups.Fetched{Err: exchange.ErrDisconnected})
		return
	}
	var fetched groups.Fetched
	var cost int
	if d.consent.links.HasRequests() && d.consent.links.HasRequest(n) || !d.invitations.postpone(next) {
		fetched, cost = d.Rosters.fetch(conn, g.address, f)
		d.invitations.charge(cost)
	}
	if r := fetched.Roster; r != nil {
		d.Accepted.refresh(conn.Context) // a letter that has waited arrives before the record
		fetched.Recorded = d.Accepted.includes(Name{r.Admins.Owner, r.Admins.Group})
	}
	_ = d.locked(d.life, func() {
		g.cost += cost
		d.step(g, fetched)
	})
}

// resumeInvitation has a group's invitation fetched after it was postponed.
func (d *Driver) resumeInvitation(next invitation) {
	_ = d.locked(d.life, func() {
		if g := d.running[next.address]; d.conn != nil && d.consent.isPossible() && (g == nil || !g.State.IsJoined()) {
			g = d.group(next.address, Name{})
			g.rank = next.rank
			d.step(g, groups.Listed{})
		}
	})
}
