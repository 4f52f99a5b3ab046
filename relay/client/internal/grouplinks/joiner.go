package grouplinks

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// joinReview is how often a client looks for requests that another process has stored.
const joinReview = time.Hour

// A Joiner keeps the Client's requests to join (spec invitations.md, "The newcomer"). It is safe for concurrent use.
type Joiner struct {
	cfg    *Config
	stored *store.Invitations

	turn    groupdriver.Lock              // held while a request is changed
	changed atomic.Pointer[chan struct{}] // changed is closed and replaced after a request has changed.
	hasAny  atomic.Bool                   // there may be a request

	wasApplicant atomic.Bool // see isApplicant
}

// watch returns a channel that is closed when a request changes.
func (j *Joiner) watch() <-chan struct{} { return *j.changed.Load() }

func (j *Joiner) notify() {
	if old := j.changed.Swap(new(make(chan struct{}))); old != nil {
		close(*old)
	}
}

func (j *Joiner) change(ctx context.Context, f func() error) error {
	unlock, err := j.turn.Acquire(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	defer j.notify()
	return f()
}

// isApplicant reports whether a pass has admitted the client (spec guests.md). Even a member has to ask then. Losing the
// connection does not end that.
func (j *Joiner) isApplicant() bool {
	link := j.cfg.Connections.Current()
	if link != nil {
		j.wasApplicant.Store(slices.Contains(link.Features, passwire.ApplicantFeature))
	}
	return j.wasApplicant.Load()
}

// isMember reports whether the client has joined a group, as far as it can tell, and may use the relay.
func (j *Joiner) isMember(s *groups.State) bool {
	return s.IsJoined() && !s.IsUnproven() && !j.isApplicant()
}

// hasJoined reports whether the client is a member, and may use the relay. r is the client's request to join, or nil.
// An earlier membership does not count. A late letter can revive an earlier membership, so if the link's relay hosts
// the roster, the relay must have confirmed the membership.
func (j *Joiner) hasJoined(v *groupdriver.View, r *invite.Join) bool {
	switch {
	case !j.isMember(v.State):
		return false
	case r == nil || v.InSync():
		return true
	case v.IsHosted() && v.Roster.Relay == r.Link.RelayKey:
		return v.ListedIn > r.Left
	}
	return v.Epoch() > r.Left
}

// isIn is like hasJoined, but also requires that the client has the group's key.
func (j *Joiner) isIn(v *groupdriver.View, r *invite.Join) bool {
	return v.HasKey() && j.hasJoined(v, r)
}

// isUnlisted reports whether a comparison has found that the relay does not list the client. A client that was removed while
// it was away still has the group, if the signal has expired or went to another relay.
func isUnlisted(err error) bool {
	return err == groups.ErrRemoved || err == groups.ErrNotHosted || err == groups.ErrOtherRelay
}

// Refusal returns why a request has failed, or nil.
func (j *Joiner) Refusal(r *invite.Join) error {
	return refusals[j.verdictOn(r)]
}

// verdictOn returns why a request has failed, or zero. It also looks in the identity's record, since the refusal may
// have gone to another device.
func (j *Joiner) verdictOn(r *invite.Join) invite.Verdict {
	v := cmp.Or(r.Refusal, r.RefusalIn(j.cfg.Records.Cached(invite.RefusalsName)))
	if v == 0 && r.Link.IsForgotten(j.cfg.Driver.Clock.Now()) {
		return invite.Expired
	}
	return v
}

// look joins a group if the identity has already been added to it. In that case there may be no further invitation,
// and an earlier invitation may still be waiting for the application's decision on one of the devices.
func (j *Joiner) look(ctx context.Context, n groupdriver.Name) error {
	if j.isApplicant() || j.cfg.Driver.Table.Get(n).IsJoined() {
		return nil
	}
	_, err := j.cfg.compare(ctx, n)
	return err
}

// catchUp runs when a request is repeated. It redoes the steps that may have failed for the first request. If they
// fail again, the next repeat retries them.
func (j *Joiner) catchUp(ctx context.Context, n groupdriver.Name) {
	if !j.cfg.Driver.Accepted.WasRequested(n) { // otherwise no other device passes the refusal on
		j.cfg.Driver.Accepted.SetRequested(ctx, n, true)
	}
	_ = j.look(ctx, n)
}

// checkMembership finds out whether the client is a member already. If the client has the group, its roster is compared
// with the relay's, since the client may have been removed while it was away, or while the invitation was open.
func (j *Joiner) checkMembership(ctx context.Context, r *invite.Join) error {
	n := NameOf(&r.Link)
	err := j.cfg.Driver.Find(ctx, n, false)
	if err == nil {
		err = j.look(ctx, n)
	}
	if j.cfg.Driver.Table.Get(n).IsJoined() {
		_, err = j.cfg.compare(ctx, n)
	} else if !r.Made.After(r.Link.Expiry()) { // the maker can still answer
		return nil
	}
	return err
}

// Join stores a request and sends it, unless the client is a member. name is the newcomer's.
func (j *Joiner) Join(ctx context.Context, l *invite.Link, name string) (*invite.Join, error) {
	if !invite.IsName(name) {
		return nil, ErrName
	}
	conn, err := j.cfg.Connections.Await(ctx)
	if err != nil {
		return nil, err
	}
	n, r := NameOf(l), &invite.Join{Link: *l, Name: name, Made: j.cfg.Driver.Clock.Now()}
	_, _ = rand.Read(r.Nonce[:]) // never fails
	if conn.Relay != l.RelayKey {
		err = fmt.Errorf("%w, whose key is %v", ErrRelay, l.RelayKey)
	} else if !j.isApplicant() {
		err = j.checkMembership(ctx, r)
	}
	s := j.cfg.Driver.Table.Get(n).State
	switch {
	case isUnlisted(err):
		r.Left = s.Epoch()
	case err != nil:
		return nil, err
	case j.isMember(s):
		return r, nil
	case s != nil:
		r.Left = s.Ended
	}
	if r.Made.After(l.Expiry()) {
		return nil, ErrExpired
	}
	err = j.change(ctx, func() error {
		j.hasAny.Store(true)
		return j.stored.PutJoin(ctx, r)
	})
	if err != nil {
		return nil, err
	}
	j.cfg.Driver.Accepted.SetRequested(ctx, n, true)
	letter := groupdriver.Outgoing{To: l.Maker, Content: r.Request().Content(), IDPrefix: invite.Marker}
	flush, err := j.cfg.Client.SendToIdentity(ctx, letter)
	if err != nil {
		return nil, cause.WithUnknownOutcome(err, "the request is stored, and will be repeated unless it is canceled")
	}
	flush()
	return r, nil
}

// Pending returns the requests for groups whose key the client lacks.
func (j *Joiner) Pending(ctx context.Context) ([]*invite.Join, error) {
	all, err := j.stored.Joins(ctx)
	return slices.DeleteFunc(all, func(r *invite.Join) bool { return j.isIn(j.cfg.Driver.Table.Get(NameOf(&r.Link)), r) }), err
}

// Wait returns nil as soon as the client has a group's key, and an error if the request ends otherwise.
func (j *Joiner) Wait(ctx context.Context, n groupdriver.Name) error {
	for {
		answered := j.watch()
		r, err := j.stored.Join(ctx, n.Owner, n.ID)
		if r == nil && err == nil && j.cfg.Secondary && !j.cfg.Driver.Table.Get(n).IsJoined() { // another process may have joined
			_, err = j.cfg.compare(ctx, n)
		}
		v, changed := j.cfg.Driver.Table.Watch(n)
		switch {
		case err != nil && v.IsHosted() && !v.InSync(): // without the request, the key may be that of an earlier membership
			return err
		case j.isIn(v, r):
			return nil
		case err != nil:
			return err
		case j.hasJoined(v, r), r == nil && v.IsJoined() && !v.IsUnproven():
		case r == nil:
			return ErrCanceled
		case j.Refusal(r) != nil:
			return j.Refusal(r)
		}
		var poll <-chan time.Time
		if j.cfg.Secondary || v.HasKey() {
			poll = time.After(time.Second)
		}
		select {
		case <-answered:
		case <-changed:
		case <-poll:
		case <-ctx.Done():
			return ctx.Err()
		case <-j.cfg.Life.Done():
			return cmp.Or(j.cfg.Life.Reason(), j.cfg.Life.Err())
		}
	}
}

// Cancel forgets a request, or its refusal.
func (j *Joiner) Cancel(ctx context.Context, n groupdriver.Name) error {
	defer j.cfg.Driver.Accepted.SetRequested(ctx, n, false)
	return j.change(ctx, func() error { return j.stored.DeleteJoin(ctx, n.Owner, n.ID) })
}

// refused stores a refusal, if it answers a request.
func (j *Joiner) refused(ctx context.Context, from crypto.PublicKey, l invite.Letter) error {
	r, err := j.stored.Join(ctx, l.Owner, l.Group)
	if err != nil {
		return err
	}
	if r == nil || !r.IsRefusedBy(from, l) {
		return j.passOn(ctx, from, l)
	}
	_ = j.look(ctx, NameOf(&r.Link)) // the client may be a member already, and then needs no link; the state shows the result
	return j.change(ctx, func() error {
		r, err := j.stored.Join(ctx, l.Owner, l.Group)
		if r == nil || !r.IsRefusedBy(from, l) {
			return err
		}
		r.Refusal = l.Reason
		return j.stored.PutJoin(ctx, r)
	})
}

// passOn shares a refusal with the identity's other devices, if one of them has asked to join that group. Only the
// device that asked can verify the refusal.
func (j *Joiner) passOn(ctx context.Context, from crypto.PublicKey, l invite.Letter) error {
	err := j.cfg.Records.Refresh(ctx)
	if err == nil && j.cfg.Driver.Accepted.WasRequested(groupdriver.Name{Owner: l.Owner, ID: l.Group}) {
		err = j.cfg.Records.Update(ctx, invite.RefusalsName, func(old []byte) ([]byte, error) {
			return invite.AddRefusal(old, from, l), nil
		})
	}
	if cannotShare(err) {
		return nil
	}
	return err
}

// HasRequests implements groupdriver.Links.
func (j *Joiner) HasRequests() bool { return j.hasAny.Load() }

// HasRequest implements groupdriver.Links.
func (j *Joiner) HasRequest(n groupdriver.Name) bool {
	ctx, cancel := context.WithTimeout(j.cfg.Life, store.Timeout)
	defer cancel()
	r, err := j.stored.Join(ctx, n.Owner, n.ID)
	j.report(err)
	if r == nil || r.Refusal != 0 {
		return false
	}
	j.hasAny.Store(true)
	j.notify() // run may not know of it
	return true
}

// RequestFor implements groupdriver.Links.
func (j *Joiner) RequestFor(address logs.Group) (groupdriver.Name, bool) {
	if !j.HasRequests() {
		return groupdriver.Name{}, false
	}
	ctx, cancel := context.WithTimeout(j.cfg.Life, store.Timeout)
	defer cancel()
	requests, err := j.stored.Joins(ctx)
	j.report(err)
	for _, r := range requests {
		if n := NameOf(&r.Link); n.Address() == address {
			return n, true
		}
	}
	return groupdriver.Name{}, false
}

func (j *Joiner) report(err error) {
	if err != nil && j.cfg.Life.Reason() == nil {
		j.stored.Report(err)
	}
}

// run repeats the requests that wait, and forgets those that have succeeded, until the client ends.
func (j *Joiner) run() {
	j.findOverdue()
	repeated := make(map[invite.Nonce]time.Time)
	for {
		changed := j.watch()
		_, joined := j.cfg.Driver.Table.Names()
		var recorded <-chan struct{}
		if j.hasAny.Load() {
			_, recorded = j.cfg.Records.Watch(invite.RefusalsName)
		}
		pause := j.review(repeated)
		if !j.hasAny.Load() {
			joined = nil
		} else if recorded == nil {
			continue // another process has stored a request
		}
		select {
		case <-changed:
		case <-joined:
		case <-recorded:
		case <-time.After(pause):
		case <-j.cfg.Life.Done():
			return
		}
	}
}

// findOverdue asks the relay for the groups whose requests are about to be given up. The client may have been added in
// time, and have been away since.
func (j *Joiner) findOverdue() {
	if !j.hasAny.Load() {
		return
	}
	all, _ := j.stored.Joins(j.cfg.Life) // review reports the error
	for _, r := range all {
		if r.Refusal == 0 && j.Refusal(r) != nil {
			_, _ = j.cfg.compare(j.cfg.Life, NameOf(&r.Link)) // the group's state shows the result
		}
	}
}

// review does what is due, and returns the time until more is.
func (j *Joiner) review(repeated map[invite.Nonce]time.Time) time.Duration {
	unlock, err := j.turn.Acquire(j.cfg.Life)
	if err != nil {
		return joinReview
	}
	all, err := j.stored.Joins(j.cfg.Life)
	j.report(err)
	j.hasAny.Store(len(all) > 0 || err != nil)
	var waiting []*invite.Join
	for _, r := range all {
		v := j.cfg.Driver.Table.Get(NameOf(&r.Link))
		if j.hasJoined(v, r) {
			j.report(j.stored.DeleteJoin(j.cfg.Life, r.Link.Owner, r.Link.Group))
		} else if j.Refusal(r) == nil {
			waiting = append(waiting, r)
		} else if r.Refusal == 0 {
			r.Refusal = j.verdictOn(r)
			j.report(j.stored.PutJoin(j.cfg.Life, r))
			j.notify()
		}
	}
	unlock()
	for _, r := range all {
		if r.Refusal != 0 { // a later invitation needs the user's consent again, on every device
			j.cfg.Driver.Accepted.SetRequested(j.cfg.Life, NameOf(&r.Link), false)
		}
	}
	if len(waiting) == 0 {
		clear(repeated)
	}
	pause, now := joinReview, j.cfg.Driver.Clock.Now()
	for _, r := range waiting {
		if !now.Before(r.NextRepeat(repeated[r.Nonce])) {
			repeated[r.Nonce] = now
			if link := j.cfg.Connections.Current(); link != nil {
				j.cfg.Driver.Tasks.Start(func() { j.catchUp(link.Context, NameOf(&r.Link)) })
			}
			// If this fails, the next repeat tries again.
			_, _ = j.cfg.Client.SendToIdentity(j.cfg.Life, groupdriver.Outgoing{
				To: r.Link.Maker, Content: r.Request().Content(), IDPrefix: invite.Marker + string(r.Nonce[:5]), Quiet: true,
			})
		}
		pause = min(pause, r.NextRepeat(repeated[r.Nonce]).Sub(now))
	}
	return pause
}
