package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// departureWait is how long a request waits for a departure that may be behind it in the inbox.
const departureWait = 3 * time.Second

var (
	errInDoubt = errors.New("client: the link may have ended")
	errNotOurs = errors.New("client: the link may be in a Store that this Client lacks")
)

// A linkDesk answers the letters about invitation links (spec invitations.md, "The maker"). It is safe for
// concurrent use.
type linkDesk struct {
	driver  *groupDriver
	links   *exchange.Table
	sender  *sender
	stored  *store.Invitations
	joins   *joiner
	count   *counters
	letters chan *deskLetter // holds more than the relay's window
	open    atomic.Int32     // letters that are queued or being handled, and departures that are being sent
	turn    chan struct{}    // a lock, held from reading a link until the decision is carried out
}

type deskLetter struct {
	*arrival
	invite.Letter
	isSecondTry bool
}

// receive queues a letter of invite.ContentType.
func (d *linkDesk) receive(a *arrival) {
	l, err := invite.ParseLetter(a.letter.Data)
	switch {
	case err != nil:
		d.count.drop(a.letter.From, fmt.Errorf("client: received an invalid message about an invitation link: %w", err))
		ackUnread(a.session, &a.frame)
	case !a.kept:
		d.count.drop(a.letter.From, errSignalUnkept)
	default:
		d.open.Add(1)
		d.queue(&deskLetter{arrival: a, Letter: l})
	}
}

func (d *linkDesk) queue(l *deskLetter) {
	select {
	case d.letters <- l:
	default:
		l.skip()
		d.open.Add(-1)
	}
}

// run handles letters in order until the Client ends. One that fails stays at the relay for the next login.
func (d *linkDesk) run() {
	for {
		select {
		case l := <-d.letters:
			switch err := d.handle(l); {
			case err == nil:
				l.acknowledge()
			case !l.isSecondTry && (err == errInDoubt || err == errNewEpoch):
				l.isSecondTry = true
				time.AfterFunc(departureWait, func() { d.queue(l) })
				continue
			case err == errNotOurs || d.driver.life.reason() != nil:
				l.skip()
			default:
				d.count.drop(l.letter.From, err)
				l.skip()
			}
			d.open.Add(-1)
		case <-d.driver.life.Done():
			return
		}
	}
}

func (d *linkDesk) handle(l *deskLetter) error {
	ctx, n, from := d.driver.life, groupName{l.Owner, l.Group}, l.letter.From
	switch l.Kind {
	case invite.Request:
		return d.answer(ctx, n, l)
	case invite.Refusal:
		return d.joins.refused(ctx, from, l.Letter)
	}
	if offers, err := d.offers(ctx, n); len(offers) == 0 {
		return err
	}
	s, err := d.compare(ctx, n)
	if err != nil || !s.IsAdmin(from) || l.To > s.Epoch() {
		return err
	}
	return d.outlast(ctx, n, l.From, l.To)
}

// answer decides on a request, and carries that out.
func (d *linkDesk) answer(ctx context.Context, n groupName, l *deskLetter) error {
	if o, err := d.stored.Offer(ctx, l.Secret); o == nil && d.sender.cfg.Store == nil {
		return errNotOurs
	} else if o == nil || n != (groupName{o.Owner, o.Group}) {
		return err
	}
	s, err := d.compare(ctx, n)
	if err != nil {
		return err
	}
	unlock, err := acquire(ctx, d.turn)
	if err != nil {
		return err
	}
	defer unlock()
	o, err := d.stored.Offer(ctx, l.Secret) // after the state, so that it has the departures that led to that
	if o == nil {
		return err
	}
	if !l.isSecondTry && !o.Revoked && s.Epoch() > o.LastEpoch() && len(s.Admins()) > 0 {
		return errInDoubt
	}
	key := l.letter.From
	a := o.Applicants[key]
	if a.Name, a.Nonce = l.Name, l.Nonce; !a.Waiting {
		a.Asked = d.driver.clock.now().Add(-min(time.Since(l.letter.Time), invite.MaxDelay))
	}
	return d.carryOut(ctx, o, s, key, a, o.Judge(s, key, a.Asked, false))
}

// carryOut makes a verdict durable. The caller holds turn.
func (d *linkDesk) carryOut(ctx context.Context, o *invite.Offer, s *groups.State, key crypto.PublicKey, a invite.Applicant, v invite.Verdict) error {
	switch {
	case v == invite.Admit:
		return d.admit(ctx, o, s, key, a)
	case v == invite.Hold:
		isNew := !a.Waiting
		a.Waiting = true
		err := d.stored.PutApplicant(ctx, o, key, a)
		if err == nil && isNew {
			d.count.trace.JoinRequest(requestOf(o, key, a), false)
		}
		return err
	case v == invite.Ignore, s.Has(key): // a refusal could overtake the member's invitation
		return nil
	}
	return d.refuse(ctx, o, key, a, v)
}

func (d *linkDesk) admit(ctx context.Context, o *invite.Offer, s *groups.State, key crypto.PublicKey, a invite.Applicant) error {
	n := groupName{o.Owner, o.Group}
	if !a.Counted {
		a.Counted = true
		if err := d.stored.PutApplicant(ctx, o, key, a); err != nil {
			return err
		}
	}
	err := d.driver.admit(ctx, n, key, o.LastEpoch())
	if !d.driver.table.get(n).Has(key) || err == errNewEpoch {
		return cmp.Or(err, errNewEpoch)
	}
	d.driver.report(err) // of telling the members, which is repeated
	if !s.Has(key) {
		d.count.trace.JoinRequest(requestOf(o, key, a), true)
	}
	a.NoteAddition()
	return d.stored.PutApplicant(ctx, o, key, a)
}

// refuse tells a key why it is not added, and ends its wait for approval.
func (d *linkDesk) refuse(ctx context.Context, o *invite.Offer, key crypto.PublicKey, a invite.Applicant, v invite.Verdict) error {
	refusal := invite.Letter{Kind: invite.Refusal, Owner: o.Owner, Group: o.Group, Nonce: a.Nonce, Reason: v}
	sent, err := d.sender.sendToIdentity(ctx, key, newMessageID(invite.Marker, false), refusal.Content())
	if err != nil {
		return err
	}
	defer d.sender.flush(sent)
	if !a.Waiting {
		return nil
	} else if a.Waiting, a.Declined = false, v == invite.Declined; a.Declined || a.Counted {
		return d.stored.PutApplicant(ctx, o, key, a)
	}
	return d.stored.DeleteApplicant(ctx, o, key)
}

// compare returns a group's state after comparing it with the relay's. That is nil if the group is unknown.
func (d *linkDesk) compare(ctx context.Context, n groupName) (s *groups.State, err error) {
	err = d.links.Retry(ctx, func(*exchange.Link) error { return d.driver.call(ctx, n, groups.Compare, nil) })
	s = d.driver.table.get(n).State
	if s.HasEnded() || !s.IsHosted() && (err == groups.ErrNotHosted || err == groups.ErrUnsupported) {
		return s, nil
	}
	return s, err
}

// offers returns a group's links in the order of their expiry, and forgets the old ones of all groups.
func (d *linkDesk) offers(ctx context.Context, n groupName) (found []*invite.Offer, _ error) {
	all, err := d.stored.Offers(ctx)
	for _, o := range all {
		if o.IsForgotten(d.driver.clock.now()) {
			d.stored.Forget(ctx, o)
		} else if n == (groupName{o.Owner, o.Group}) {
			found = append(found, o)
		}
	}
	slices.SortStableFunc(found, func(a, b *invite.Offer) int { return cmp.Compare(a.Expires, b.Expires) })
	return found, err
}

// withOffers calls f for a group's links, holding turn, until it is done. If it never is, the result is otherwise.
func (d *linkDesk) withOffers(ctx context.Context, n groupName, otherwise error, f func(*invite.Offer) (done bool, err error)) error {
	unlock, err := acquire(ctx, d.turn)
	if err != nil {
		return err
	}
	defer unlock()
	offers, err := d.offers(ctx, n)
	if err != nil {
		return err
	}
	for _, o := range offers {
		if done, err := f(o); done {
			return err
		}
	}
	return otherwise
}

// outlast lets a group's links hold beyond an epoch that has ended because a member left.
func (d *linkDesk) outlast(ctx context.Context, n groupName, from, to uint32) error {
	ctx, cancel := context.WithTimeout(ctx, store.Timeout)
	defer cancel()
	offers, err := d.offers(ctx, n)
	for _, o := range offers {
		if err == nil && o.Epoch <= from && from < to && !o.Revoked && len(o.Departures) < invite.MaxDepartures {
			err = d.stored.PutDeparture(ctx, o, from, to)
		}
	}
	return err
}

// departed is called under the driver's lock when the Client has started the epoch of s for a leaving member.
func (d *linkDesk) departed(n groupName, from uint32, s *groups.State) {
	life := d.driver.life
	d.driver.report(d.outlast(life, n, from, s.Epoch()))
	departure := invite.Letter{Kind: invite.Departure, Owner: n.owner, Group: n.id, From: from, To: s.Epoch()}
	d.open.Add(1)
	d.driver.tasks.start(func() {
		defer d.open.Add(-1)
		for _, admin := range append(slices.Clone(s.Admins()), n.owner) {
			if admin != d.driver.table.self {
				_, err := d.sender.sendToIdentity(life, admin, newMessageID("", true), departure.Content())
				d.driver.report(err)
			}
		}
	})
}

func randomNonce() invite.Nonce {
	id := randomID()
	return invite.Nonce(id[:])
}
