package grouplinks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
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

// A Desk answers the letters about invitation links (spec invitations.md, "The maker"). It is safe for
// concurrent use.
type Desk struct {
	cfg     *Config
	driver  *groupdriver.Driver
	stored  *store.Invitations
	joins   *Joiner
	letters chan *deskLetter // holds more than the relay's window
	open    atomic.Int32     // letters that are queued or being handled, and departures that are being sent
	turn    groupdriver.Lock // held from reading a link until the decision is carried out
}

// IsIdle reports whether no letter is being handled or sent.
func (d *Desk) IsIdle() bool { return d.open.Load() == 0 }

type deskLetter struct {
	in *groupdriver.Incoming
	invite.Letter
	isSecondTry bool
}

// Receive queues a letter of invite.ContentType.
func (d *Desk) Receive(in *groupdriver.Incoming) {
	l, err := invite.ParseLetter(in.Data)
	switch {
	case err != nil:
		d.cfg.Drop(in.From, fmt.Errorf("client: received an invalid message about an invitation link: %w", err))
		in.Discard()
	case !in.Kept:
		d.cfg.Drop(in.From, groupdriver.ErrUnkept)
	default:
		d.open.Add(1)
		d.queue(&deskLetter{in: in, Letter: l})
	}
}

func (d *Desk) queue(l *deskLetter) {
	select {
	case d.letters <- l:
	default:
		l.in.Skip()
		d.open.Add(-1)
	}
}

// run handles letters in order until the client ends. One that fails stays at the relay for the next login.
func (d *Desk) run() {
	for {
		select {
		case l := <-d.letters:
			switch err := d.handle(l); {
			case err == nil:
				l.in.Acknowledge()
			case !l.isSecondTry && (err == errInDoubt || err == groups.ErrNewEpoch):
				l.isSecondTry = true
				time.AfterFunc(departureWait, func() { d.queue(l) })
				continue
			case err == errNotOurs || d.cfg.Life.Reason() != nil:
				l.in.Skip()
			default:
				d.cfg.Drop(l.in.From, err)
				l.in.Skip()
			}
			d.open.Add(-1)
		case <-d.cfg.Life.Done():
			return
		}
	}
}

func (d *Desk) handle(l *deskLetter) error {
	ctx, n, from := d.cfg.Life, groupdriver.Name{Owner: l.Owner, ID: l.Group}, l.in.From
	switch l.Kind {
	case invite.Request:
		return d.answer(ctx, n, l)
	case invite.Refusal:
		return d.joins.refused(ctx, from, l.Letter)
	}
	if offers, err := d.offers(ctx, n); len(offers) == 0 {
		return err
	}
	s, err := d.cfg.compare(ctx, n)
	if err != nil || !s.IsAdmin(from) || l.To > s.Epoch() {
		return err
	}
	return d.outlast(ctx, n, l.From, l.To)
}

// answer decides on a request, and carries that out.
func (d *Desk) answer(ctx context.Context, n groupdriver.Name, l *deskLetter) error {
	if o, err := d.stored.Offer(ctx, l.Secret); o == nil && !d.cfg.HasStore {
		return errNotOurs
	} else if o == nil || n != NameOf(&o.Link) {
		return err
	}
	s, err := d.cfg.compare(ctx, n)
	if err != nil {
		return err
	}
	unlock, err := d.turn.Acquire(ctx)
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
	key := l.in.From
	a := o.Applicants[key]
	if a.Name, a.Nonce = l.Name, l.Nonce; !a.Waiting {
		a.Asked = d.driver.Clock.Now().Add(-min(time.Since(l.in.Time), invite.MaxDelay))
	}
	return d.carryOut(ctx, o, s, key, a, o.Judge(s, key, a.Asked, false))
}

// carryOut makes a verdict durable. The caller holds turn.
func (d *Desk) carryOut(ctx context.Context, o *invite.Offer, s *groups.State, key crypto.PublicKey, a invite.Applicant, v invite.Verdict) error {
	switch {
	case v == invite.Admit:
		return d.admit(ctx, o, s, key, a)
	case v == invite.Hold:
		isNew := !a.Waiting
		a.Waiting = true
		err := d.stored.PutApplicant(ctx, o, key, a)
		if err == nil && isNew {
			d.cfg.Requested(requestOf(o, key, a), false)
		}
		return err
	case v == invite.Ignore, s.Has(key): // a refusal could overtake the member's invitation
		return nil
	}
	return d.refuse(ctx, o, key, a, v)
}

func (d *Desk) admit(ctx context.Context, o *invite.Offer, s *groups.State, key crypto.PublicKey, a invite.Applicant) error {
	n := NameOf(&o.Link)
	if !a.Counted {
		a.Counted = true
		if err := d.stored.PutApplicant(ctx, o, key, a); err != nil {
			return err
		}
	}
	err := d.driver.Call(ctx, n, groups.Call{Op: groups.Add, Keys: []crypto.PublicKey{key}, Epoch: o.LastEpoch()})
	if !d.driver.Table.Get(n).Has(key) || err == groups.ErrNewEpoch {
		return cmp.Or(err, groups.ErrNewEpoch)
	}
	d.driver.Report(err) // of telling the members, which is repeated
	if !s.Has(key) {
		d.cfg.Requested(requestOf(o, key, a), true)
	}
	a.NoteAddition()
	return d.stored.PutApplicant(ctx, o, key, a)
}

// refuse tells a key why it is not added, and ends its wait for approval.
func (d *Desk) refuse(ctx context.Context, o *invite.Offer, key crypto.PublicKey, a invite.Applicant, v invite.Verdict) error {
	refusal := invite.Letter{Kind: invite.Refusal, Owner: o.Owner, Group: o.Group, Nonce: a.Nonce, Reason: v}
	letter := groupdriver.Outgoing{To: key, Content: refusal.Content(), IDPrefix: invite.Marker}
	flush, err := d.cfg.Client.SendToIdentity(ctx, letter)
	if err != nil {
		return err
	}
	defer flush()
	if !a.Waiting {
		return nil
	} else if a.Waiting, a.Declined = false, v == invite.Declined; a.Declined || a.Counted {
		return d.stored.PutApplicant(ctx, o, key, a)
	}
	return d.stored.DeleteApplicant(ctx, o, key)
}

// offers returns a group's links in the order of their expiry, and forgets the old ones of all groups.
func (d *Desk) offers(ctx context.Context, n groupdriver.Name) (found []*invite.Offer, _ error) {
	all, err := d.stored.Offers(ctx)
	for _, o := range all {
		if o.IsForgotten(d.driver.Clock.Now()) {
			d.stored.Forget(ctx, o)
		} else if n == NameOf(&o.Link) {
			found = append(found, o)
		}
	}
	slices.SortStableFunc(found, func(a, b *invite.Offer) int { return cmp.Compare(a.Expires, b.Expires) })
	return found, err
}

// outlast lets a group's links hold beyond an epoch that has ended because a member left.
func (d *Desk) outlast(ctx context.Context, n groupdriver.Name, from, to uint32) error {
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

// Departed implements groupdriver.Links. It moves the client's own links to the new epoch, and tells the admins.
func (d *Desk) Departed(n groupdriver.Name, e groups.Departed, admins []crypto.PublicKey) {
	d.driver.Report(d.outlast(d.cfg.Life, n, e.From, e.To))
	departure := invite.Letter{Kind: invite.Departure, Owner: n.Owner, Group: n.ID, From: e.From, To: e.To}
	d.open.Add(1)
	d.driver.Tasks.Start(func() {
		defer d.open.Add(-1)
		for _, admin := range append(slices.Clone(admins), n.Owner) {
			if admin != d.driver.Table.Self {
				_, err := d.cfg.Client.SendToIdentity(d.cfg.Life, groupdriver.Outgoing{To: admin, Content: departure.Content(), Quiet: true})
				d.driver.Report(err)
			}
		}
	})
}
