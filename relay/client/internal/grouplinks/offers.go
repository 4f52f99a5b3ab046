package grouplinks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
)

var (
	errNoLink    = errors.New("client: this identity has made no link with that ID for the group; Group.Links lists them")
	errNoRequest = errors.New("client: no request of that key waits for approval; Group.JoinRequests lists them")
	errNoGroup   = errors.New("client: this device lacks the current state of the group; use the device that made the link")
)

// Options has the fields of client.LinkOptions.
type Options struct {
	Name     string
	Lifetime time.Duration
	Uses     int
	Approval bool
	Relay    string
	Page     string
}

// terms checks the options, and fills in the defaults. address is that of the client's relay.
func (o Options) terms(address string, now time.Time) (*invite.Terms, error) {
	relay := cmp.Or(o.Relay, address)
	if u, err := url.Parse(relay); err == nil { // the rest may hold a token
		relay = (&url.URL{Scheme: strings.Replace(u.Scheme, "http", "ws", 1), Host: u.Host, Path: u.Path}).String()
	} else {
		relay = ""
	}
	switch page, err := url.Parse(o.Page); {
	case !invite.IsName(o.Name):
		return nil, ErrName
	case o.Lifetime < 0 || o.Lifetime > invite.MaxLifetime:
		return nil, errors.New("client: the lifetime of a link must be positive, and at most 365 days")
	case o.Uses < 0 || o.Uses > invite.MaxUses:
		return nil, fmt.Errorf("client: a link must have between 1 and %d uses", invite.MaxUses)
	case o.Page != "" && (err != nil || !page.IsAbs() || strings.ContainsAny(o.Page, "# ")):
		return nil, errors.New("client: the page of a link must be an absolute URL without a fragment")
	case o.Relay != "" && (relay == "" || !invite.IsRelay(relay)):
		return nil, fmt.Errorf("client: the relay of a link must be a ws, wss, tcp or tls URL of at most %d ASCII characters", invite.MaxText)
	case !invite.IsRelay(relay):
		relay = ""
	}
	expires := now.Add(cmp.Or(o.Lifetime, invite.DefaultLifetime) + time.Second - 1)
	return &invite.Terms{
		Link: invite.Link{Expires: uint32(expires.Unix()), Approval: o.Approval, Relay: relay, Name: o.Name},
		Page: cmp.Or(o.Page, invite.DemoPage(relay)), Uses: cmp.Or(o.Uses, 1),
	}, nil
}

// A Request has the fields of client.JoinRequest.
type Request struct {
	Owner crypto.PublicKey
	Group crypto.GroupID
	Link  string
	From  crypto.PublicKey
	Name  string
	Time  time.Time
}

func requestOf(o *invite.Offer, key crypto.PublicKey, a invite.Applicant) Request {
	return Request{Owner: o.Owner, Group: o.Group, Link: ID(&o.Link), From: key, Name: a.Name, Time: a.Asked}
}

// A Status describes a link that the client has made.
type Status struct {
	*invite.Offer
	Admitted []Request
	Err      error // why it admits no more keys, or nil
}

// NewLink makes and stores a link. address is that of the client's relay.
func (d *Desk) NewLink(ctx context.Context, n groupdriver.Name, o Options, address string) (*invite.Terms, error) {
	conn, err := d.cfg.Connections.Await(ctx)
	if err != nil {
		return nil, err
	}
	t, err := o.terms(address, d.driver.Clock.Now())
	if err != nil {
		return nil, err
	}
	self := d.driver.Table.Self
	s, err := d.cfg.compareHere(ctx, n)
	switch {
	case err != nil:
		return nil, err
	case s.Err() != nil:
		return nil, s.Err()
	case !s.IsAdmin(self):
		return nil, groups.ErrNotOwner
	case s.Roster != nil:
		t.Admins = s.Roster.Admins.Serial
	}
	t.RelayKey, t.Maker = conn.Relay, self
	t.Owner, t.Group, t.Epoch = n.Owner, n.ID, s.Epoch()
	t.DrawSecret()
	err = d.book.stored.PutTerms(ctx, t)
	if err != nil {
		return nil, err
	}
	err = d.book.share(ctx)
	if err == nil {
		err = d.passes.sync(ctx)
	}
	if err != nil {
		return nil, err
	}
	if !d.book.isShared(t.Secret) && d.cfg.Records.CheckSupport(ctx) == nil {
		d.cfg.Logger.Warn("client: the identity's records have no room for the new link, so only this device can answer it")
	}
	return t, nil
}

// Statuses returns a group's links in the order of their expiry.
func (d *Desk) Statuses(ctx context.Context, n groupdriver.Name) (all []Status, _ error) {
	s := d.driver.Table.Get(n).State
	offers, err := d.book.currentOffers(ctx, n)
	for _, o := range offers {
		status := Status{Offer: o}
		for key, a := range o.Applicants {
			if a.Counted {
				status.Admitted = append(status.Admitted, requestOf(o, key, a))
			}
		}
		switch {
		case o.IsKnownToHaveEnded(s):
			status.Err = ErrRevoked
		case d.driver.Clock.Now().After(o.Expiry()):
			status.Err = ErrExpired
		case o.Used() >= o.Uses:
			status.Err = ErrUsedUp
		}
		all = append(all, status)
	}
	return all, err
}

// Revoke ends the link with an ID, and refuses those who wait for approval.
func (d *Desk) Revoke(ctx context.Context, n groupdriver.Name, id string) error {
	return d.withOffers(ctx, n, errNoLink, func(o *invite.Offer) (bool, error) {
		if ID(&o.Link) != id {
			return false, nil
		}
		o.Revoked = true
		err := d.book.stored.PutTerms(ctx, &o.Terms) // first, so that it reaches the relay later if it cannot now
		if err != nil {
			return true, err
		}
		return true, d.finishRevoking(ctx, o.Secret)
	})
}

// finishRevoking tells the relay of a revocation that is in the Store, and refuses the waiting keys.
func (d *Desk) finishRevoking(ctx context.Context, secret invite.Secret) error {
	waiting := make(map[crypto.PublicKey]invite.Applicant)
	o, err := d.book.change(ctx, secret, func(o *invite.Offer) error {
		clear(waiting)
		for key, a := range o.Applicants {
			if a.Waiting {
				waiting[key] = a
				a.Waiting = false
				o.Put(key, a)
			}
		}
		return nil
	})
	if err == nil && o.Copied && o.Shared && !d.book.isRevokedForAll(secret) {
		err = cmp.Or(d.cfg.Records.CheckSupport(ctx), errNoRoom)
	}
	if err != nil {
		return fmt.Errorf("client: the link is revoked on this device, but other devices have not been told yet: %w", err)
	}
	for key, a := range waiting {
		err = d.refuse(ctx, o, key, a, invite.Revoked)
		if err != nil {
			return err
		}
	}
	return d.passes.sync(ctx)
}

// Waiting returns the requests that wait for approval, oldest first.
func (d *Desk) Waiting(ctx context.Context, n groupdriver.Name) (all []Request, _ error) {
	s := d.driver.Table.Get(n).State
	offers, err := d.book.currentOffers(ctx, n)
	membersMayWait := admitsGuests(d.cfg.Connections.Current()) // A member may still be waiting to be let into the relay.
	for _, o := range offers {
		for key, a := range o.Applicants {
			if !a.Waiting || o.IsKnownToHaveEnded(s) {
				continue
			}
			if !s.Has(key) || membersMayWait && !invite.IsAdmittedSince(offers, key, a.Asked) {
				all = append(all, requestOf(o, key, a))
			}
		}
	}
	slices.SortFunc(all, func(a, b Request) int {
		return cmp.Or(a.Time.Compare(b.Time), slices.Compare(a.From[:], b.From[:]))
	})
	return all, err
}

// Approve adds a key whose request waits, or refuses it and returns the reason.
func (d *Desk) Approve(ctx context.Context, n groupdriver.Name, key crypto.PublicKey) error {
	if d.cfg.PassInbox != nil {
		err := d.cfg.PassInbox(ctx)
		if err != nil && err != ErrNotPrimary {
			return err
		}
	}
	if d.unsettled.isLeaving(applicant{key, n.Address()}) {
		return errNoRequest
	}
	s, err := d.cfg.compareHere(ctx, n)
	if err != nil {
		return err
	}
	var refusal error // After a refusal, the key may fare better under another link.
	err = d.withOffers(ctx, n, errNoRequest, func(o *invite.Offer) (bool, error) {
		if !o.Applicants[key].Waiting {
			return false, nil
		}
		if o.IsAheadOf(s) {
			return true, errNoGroup
		}
		var decided decision
		o, err := d.book.change(ctx, o.Secret, func(o *invite.Offer) error {
			a := o.Applicants[key]
			if !a.Waiting { // another device has decided
				return errNoRequest
			}
			decided = decision{verdict: o.Judge(s, key, a.Nonce, a.Asked, true), key: key, applicant: a}
			o.Apply(decided.verdict, s, key, a)
			return nil
		})
		if err != nil {
			return true, err
		}
		refusal = refusals[decided.verdict]
		err = d.carryOut(ctx, o, s, decided)
		return err != nil || refusal == nil, err
	})
	return cmp.Or(refusal, err)
}

// Decline refuses a request that waits.
func (d *Desk) Decline(ctx context.Context, n groupdriver.Name, key crypto.PublicKey) error {
	missing := errNoRequest
	err := d.withOffers(ctx, n, nil, func(o *invite.Offer) (_ bool, err error) {
		if o.Applicants[key].Waiting {
			missing, err = nil, d.decline(ctx, o.Secret, key)
		}
		return err != nil, err
	})
	return cmp.Or(err, missing)
}

func (d *Desk) decline(ctx context.Context, secret invite.Secret, key crypto.PublicKey) error {
	o, err := d.book.change(ctx, secret, func(o *invite.Offer) error {
		a := o.Applicants[key]
		if !a.Waiting && !a.Declined { // another device has decided
			return errNoRequest
		}
		a.Waiting, a.Declined = false, true
		o.Put(key, a)
		return nil
	})
	if err != nil {
		return err
	}
	return d.refuse(ctx, o, key, o.Applicants[key], invite.Declined)
}

// withOffers calls f for a group's links, holding turn, until it is done. If it never is, the result is otherwise.
func (d *Desk) withOffers(ctx context.Context, n groupdriver.Name, otherwise error, f func(*invite.Offer) (done bool, err error)) error {
	unlock, err := d.turn.Acquire(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	offers, err := d.book.currentOffers(ctx, n)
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
