package client

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// joinReview is how often a Client looks for requests that another process has stored.
const joinReview = time.Hour

// A joiner keeps the Client's requests to join (spec invitations.md, "The newcomer"). It is safe for concurrent use.
type joiner struct {
	life   *lifetime
	clock  *relayClock
	table  *groupTable
	sender *sender
	stored *store.Invitations

	turn    chan struct{}                 // a lock, held while a request is changed
	changed atomic.Pointer[chan struct{}] // closed and replaced after that
	hasAny  atomic.Bool                   // there may be a request
}

// watch returns a channel that is closed when a request changes.
func (j *joiner) watch() <-chan struct{} { return *j.changed.Load() }

func (j *joiner) notify() {
	if old := j.changed.Swap(new(make(chan struct{}))); old != nil {
		close(*old)
	}
}

func (j *joiner) change(ctx context.Context, f func() error) error {
	unlock, err := acquire(ctx, j.turn)
	if err != nil {
		return err
	}
	defer unlock()
	defer j.notify()
	return f()
}

// refusal returns why a request has failed, or nil.
func (j *joiner) refusal(r *invite.Join) error {
	if r.Refusal == 0 && r.Link.IsForgotten(j.clock.now()) {
		return ErrLinkExpired
	}
	return refusals[r.Refusal]
}

// begin stores a request and sends it.
func (j *joiner) begin(ctx context.Context, r *invite.Join) error {
	if err := j.change(ctx, func() error { j.hasAny.Store(true); return j.stored.PutJoin(ctx, r) }); err != nil {
		return err
	}
	sent, err := j.sender.sendToIdentity(ctx, r.Link.Maker, newMessageID(invite.Marker, false), r.Request().Content())
	if err == nil {
		j.sender.flush(sent)
	}
	return err
}

// refused stores a refusal, if it answers a request.
func (j *joiner) refused(ctx context.Context, from crypto.PublicKey, l invite.Letter) error {
	return j.change(ctx, func() error {
		r, err := j.stored.Join(ctx, l.Owner, l.Group)
		if r == nil || r.Link.Maker != from || r.Nonce != l.Nonce {
			return err
		}
		r.Refusal = l.Reason
		return j.stored.PutJoin(ctx, r)
	})
}

// wants reports whether the Client has asked to join a group.
func (j *joiner) wants(n groupName) bool {
	ctx, cancel := context.WithTimeout(j.life, store.Timeout)
	defer cancel()
	r, err := j.stored.Join(ctx, n.owner, n.id)
	j.report(err)
	if r == nil || j.refusal(r) != nil {
		return false
	}
	j.hasAny.Store(true)
	j.notify() // run may not know of it
	return true
}

func (j *joiner) report(err error) {
	if err != nil && j.life.reason() == nil {
		j.stored.Report(err)
	}
}

// run repeats the requests that wait, and forgets those that have succeeded, until the Client ends.
func (j *joiner) run() {
	repeated := make(map[invite.Nonce]time.Time)
	for {
		changed := j.watch()
		_, joined := j.table.names()
		pause := j.review(repeated)
		if !j.hasAny.Load() {
			joined = nil
		}
		select {
		case <-changed:
		case <-joined:
		case <-time.After(pause):
		case <-j.life.Done():
			return
		}
	}
}

// review does what is due, and returns the time until more is.
func (j *joiner) review(repeated map[invite.Nonce]time.Time) time.Duration {
	unlock, err := acquire(j.life, j.turn)
	if err != nil {
		return joinReview
	}
	all, err := j.stored.Joins(j.life)
	j.report(err)
	j.hasAny.Store(len(all) > 0 || err != nil)
	var waiting []*invite.Join
	for _, r := range all {
		if v := j.table.get(groupName{r.Link.Owner, r.Link.Group}); v.IsJoined() && v.Epoch() > r.Left { // another process may have left
			j.report(j.stored.DeleteJoin(j.life, r.Link.Owner, r.Link.Group))
		} else if j.refusal(r) == nil {
			waiting = append(waiting, r)
		} else if r.Refusal == 0 {
			r.Refusal = invite.Expired
			j.report(j.stored.PutJoin(j.life, r))
			j.notify()
		}
	}
	unlock()
	if len(waiting) == 0 {
		clear(repeated)
	}
	pause, now := joinReview, j.clock.now()
	for _, r := range waiting {
		if !now.Before(r.NextRepeat(repeated[r.Nonce])) {
			repeated[r.Nonce] = now
			// This fails if the previous repeat is still in the outbox, which is as good.
			_, _ = j.sender.sendToIdentity(j.life, r.Link.Maker, newMessageID(string(r.Nonce[:])+"\x00", true), r.Request().Content())
		}
		pause = min(pause, r.NextRepeat(repeated[r.Nonce]).Sub(now))
	}
	return pause
}
