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
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
	"github.com/sotto-relay/sotto/relay/client/internal/records"
)

const (
	// departureWait is how long a request waits for a departure that may be behind it in the inbox, or that
	// another device has yet to write to the record.
	departureWait = 3 * time.Second

	// lookupPause is the least time between two requests to the relay that strangers' letters can cause.
	lookupPause = time.Second

	// maxLetters is how many letters can wait to be handled. Further letters stay at the relay until the next login.
	maxLetters = 4096
)

var (
	errInDoubt  = errors.New("client: the link may have ended")
	errNotOurs  = errors.New("client: the link or its group may be in a Store that this Client lacks")
	errTooEarly = errors.New("client: the letter must wait for the next look at the identity's records")
)

// A Desk answers the letters about invitation links (spec invitations.md, "The maker"). It is safe for
// concurrent use.
type Desk struct {
	cfg     *Config
	driver  *groupdriver.Driver
	book    *book
	passes  *passKeeper
	joins   *Joiner
	letters chan *deskLetter // letters has a capacity of maxLetters.
	open    atomic.Int32     // letters that are queued or being handled, and departures that are being sent
	turn    groupdriver.Lock // held from reading a link until the decision is carried out

	// A lookup fetches the identity's records for the letters that arrived before it began. Lookups are numbered from one.
	lookups      atomic.Uint64 // how many have begun
	lastLookup   uint64        // the last that succeeded; only run uses this and the next field
	lookupsAfter time.Time     // when the next may begin

	unsettled unsettled
	arrivals  atomic.Uint64 // counts the letters
	passed    inboxPass     // the latest pass; used only by run
}

// IsIdle reports whether no letter is being handled or sent.
func (d *Desk) IsIdle() bool { return d.open.Load() == 0 }

type deskLetter struct {
	in *groupdriver.Incoming
	invite.Letter
	applicant applicant

	// For a "leave" signal, these fields are set instead of Letter.
	isLeave bool
	leftIn  uint32
	voided  []invite.Letter // the requests that it has made void

	// These fields are set when the letter arrives.
	lookups uint64         // Desk.lookups
	number  uint64         // Desk.arrivals
	link    *exchange.Conn // may be nil

	isSecondTry bool
	isSettled   atomic.Bool // it has been handled, or a later letter has made it void
}

func (l *deskLetter) acknowledge() {
	if !l.isSettled.Swap(true) {
		l.in.Acknowledge()
	}
}

// age returns how long ago the relay accepted the letter, given the relay's time. A wrong local clock does not affect it.
func (l *deskLetter) age(now time.Time) time.Duration {
	if l.in.Waited > 0 {
		return max(0, now.Sub(time.UnixMilli(l.in.Waited)))
	}
	return time.Since(l.in.Time)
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
		n := groupdriver.Name{Owner: l.Owner, ID: l.Group}
		d.accept(&deskLetter{in: in, Letter: l, applicant: applicant{in.From, n.Address()}})
	}
}

func (d *Desk) accept(l *deskLetter) {
	l.lookups = d.lookups.Load()
	l.number = d.arrivals.Add(1)
	l.link = d.cfg.Connections.Current()
	if (l.isLeave || l.Kind == invite.Request) && !d.unsettled.add(l) {
		l.acknowledge()
		return
	}
	open := d.open.Add(1)
	if int(open) > d.cfg.Window/4 && d.cfg.PassInbox != nil {
		l.in.Skip() // the letter is still handled, but must not keep the rest of the inbox from arriving
	}
	d.queue(l)
}

func (d *Desk) queue(l *deskLetter) {
	select {
	case d.letters <- l:
	default:
		l.in.Skip()
		d.open.Add(-1)
	}
}

// SyncPasses tells a relay that admits guests which links have ended, unless it knows.
func (d *Desk) SyncPasses(ctx context.Context) error { return d.passes.sync(ctx) }

// keepRelayCurrent shares the links after each login and then keeps their passes up to date, until the client ends.
// Sharing also moves the links that are only in the Store into the identity's record.
func (d *Desk) keepRelayCurrent() {
	for {
		link, err := d.cfg.Connections.Await(d.cfg.Life)
		if err != nil {
			return
		}
		d.driver.Persist(link.Context, d.book.share)
		d.passes.follow(link)
		<-link.Context.Done()
	}
}

// run handles letters in order until the client ends. One that fails stays at the relay, and is received again.
func (d *Desk) run() {
	for {
		select {
		case l := <-d.letters:
			switch err := d.handle(l); {
			case l.isSettled.Load():
			case err == nil:
				l.acknowledge()
				d.unsettled.remove(l)
			case err == errTooEarly:
				time.AfterFunc(time.Until(d.lookupsAfter), func() { d.queue(l) })
				continue
			case !l.isSecondTry && (err == errInDoubt || errors.Is(err, groups.ErrNewEpoch)):
				l.isSecondTry = true
				time.AfterFunc(departureWait, func() { d.queue(l) })
				continue
			case err == errNotOurs || err == ErrNotPrimary || errors.Is(err, groups.ErrOtherRelay) || d.cfg.Life.Reason() != nil:
				l.in.Skip()
			default:
				d.cfg.Drop(l.in.From, err)
				l.in.Skip()
				if d.cfg.IsTemporary(err) {
					l.in.Retry()
				}
			}
			d.open.Add(-1)
		case <-d.cfg.Life.Done():
			return
		}
	}
}

func (d *Desk) handle(l *deskLetter) error {
	ctx, n, from := d.cfg.Life, groupdriver.Name{Owner: l.Owner, ID: l.Group}, l.in.From
	switch {
	case l.isSettled.Load():
		return nil
	case l.isLeave:
		return d.withdraw(ctx, l)
	case l.Kind == invite.Request:
		return d.answer(ctx, n, l)
	case l.Kind == invite.Refusal:
		return d.joins.refused(ctx, from, l.Letter)
	}
	err := d.lookUp(ctx, l)
	if err != nil {
		return err
	}
	offers, err := d.book.offers(ctx, n)
	if len(offers) == 0 {
		return err
	}
	s, err := d.cfg.compare(ctx, n)
	if err != nil || !s.IsAdmin(from) || l.To > s.Epoch() {
		return err
	}
	return d.outlast(ctx, n, l.From, l.To)
}

// lookUp makes sure that the device has all links that were in the identity's record when a letter arrived.
func (d *Desk) lookUp(ctx context.Context, l *deskLetter) error {
	if d.lastLookup > l.lookups {
		return nil
	}
	if time.Now().Before(d.lookupsAfter) {
		return errTooEarly
	}
	number := d.lookups.Add(1)
	err := d.cfg.Records.Sync(ctx)
	if !errors.Is(err, records.ErrUnsupported) {
		d.lookupsAfter = time.Now().Add(lookupPause)
	}
	if err != nil && !cannotShare(err) {
		return err
	}
	d.lastLookup = number
	return nil
}

// presented returns the link that a request presents, or nil.
func (d *Desk) presented(ctx context.Context, l *deskLetter) (*invite.Offer, error) {
	o, err := d.book.find(ctx, l.Secret)
	if o != nil || err != nil {
		return o, err
	}
	err = d.lookUp(ctx, l)
	if err != nil {
		return nil, err
	}
	if d.book.isShared(l.Secret) {
		return d.book.find(ctx, l.Secret)
	}
	if !d.cfg.HasStore {
		return nil, errNotOurs
	}
	return nil, nil
}

// A decision is a verdict that has been made durable.
type decision struct {
	verdict   invite.Verdict
	key       crypto.PublicKey
	applicant invite.Applicant // applicant is the applicant's state before the verdict.
}

// answer decides on a request, and carries that out.
func (d *Desk) answer(ctx context.Context, n groupdriver.Name, l *deskLetter) error {
	o, err := d.presented(ctx, l)
	if o == nil || n != NameOf(&o.Link) {
		return err
	}
	s, err := d.compareAfterInbox(ctx, n, l)
	if errors.Is(err, groups.ErrOtherRelay) && d.isLeftBehind(o) && !s.Has(l.in.From) {
		return d.refuse(ctx, o, l.in.From, invite.Applicant{Nonce: l.Nonce}, invite.Revoked)
	}
	if err != nil {
		return err
	}
	// The link's maker is no longer a member.
	if o.IsAheadOf(s) && !s.IsJoined() && d.namesThisRelay(o) && d.driver.Accepted.WasHosted(n) {
		return d.refuse(ctx, o, l.in.From, invite.Applicant{Nonce: l.Nonce}, invite.Revoked)
	}
	if o.IsAheadOf(s) {
		return errNotOurs
	}
	unlock, err := d.turn.Acquire(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	key := l.in.From
	now := d.driver.Clock.Now()
	age := l.age(now)
	var decided decision
	// The link is read after the state, so that it has the departures that led to that.
	o, err = d.book.change(ctx, l.Secret, func(o *invite.Offer) error {
		if l.isSettled.Load() || o.Applicants[key].IsAnswered(l.Nonce, now.Add(-age)) {
			decided = decision{verdict: invite.Ignore}
			return nil
		}
		if !l.isSecondTry && !o.Revoked && s.Epoch() > o.LastEpoch() && (len(s.Admins()) > 0 || o.Shared) {
			return errInDoubt
		}
		a := o.Applicants[key]
		a.Name, a.Nonce = l.Name, l.Nonce
		if !a.Waiting {
			a.Asked = now.Add(-min(age, invite.MaxDelay))
		}
		decided = decision{verdict: o.Judge(s, key, a.Nonce, a.Asked, false), key: key, applicant: a}
		o.Apply(decided.verdict, s, key, a)
		return nil
	})
	if err != nil {
		return err
	}
	return d.carryOut(ctx, o, s, decided)
}

// isLeftBehind reports whether a link names the client's relay, and that has a signed move of the group. A request by a link
// for the new relay can arrive here too, if the relays are linked.
func (d *Desk) isLeftBehind(o *invite.Offer) bool {
	return d.namesThisRelay(o) && d.driver.Table.Get(NameOf(&o.Link)).Moved != nil
}

func (d *Desk) namesThisRelay(o *invite.Offer) bool {
	conn := d.cfg.Connections.Current()
	return conn != nil && conn.Relay == o.RelayKey
}

// carryOut acts on a decision. After a crash, the repeated request gets the same one. The caller holds turn.
func (d *Desk) carryOut(ctx context.Context, o *invite.Offer, s *groups.State, decided decision) error {
	key, a := decided.key, decided.applicant
	switch v := decided.verdict; {
	case v == invite.Admit:
		return d.admit(ctx, o, s, key, a)
	case v == invite.Confirm:
		return d.passes.addGuest(ctx, o, key)
	case v == invite.Hold:
		if !a.Waiting {
			d.cfg.Requested(requestOf(o, key, a), false)
		}
		// A member needs no approval. In a group without a host, its device has no other source of the key.
		if s.Has(key) && !s.IsHosted() {
			return d.driver.Call(ctx, NameOf(&o.Link), groups.Call{Op: groups.Add, Keys: []crypto.PublicKey{key}, Epoch: o.LastEpoch()})
		}
	case v.IsRefusal() && !(s.Has(key) && o.Applicants[key].WasAddedUnder(a.Nonce)):
		// A key that was already added for this request is not refused, because the refusal could overtake its invitation.
		return d.refuse(ctx, o, key, a, v)
	}
	return nil
}

func (d *Desk) admit(ctx context.Context, o *invite.Offer, s *groups.State, key crypto.PublicKey, a invite.Applicant) error {
	err := d.passes.addGuest(ctx, o, key) // first, so that no member is left outside the relay
	if err != nil {
		return err
	}
	n := NameOf(&o.Link)
	err = d.driver.Call(ctx, n, groups.Call{Op: groups.Add, Keys: []crypto.PublicKey{key}, Epoch: o.LastEpoch()})
	if !d.driver.Table.Get(n).Has(key) || errors.Is(err, groups.ErrNewEpoch) {
		return cmp.Or(err, groups.ErrNewEpoch)
	}
	d.driver.Report(err)                             // Only telling the members can have failed, and that is repeated.
	wasInterrupted := a.Counted && a.Rested.IsZero() // it has taken a use, but no addition was noted
	if !s.Has(key) || wasInterrupted {
		d.cfg.Requested(requestOf(o, key, a), true)
	}
	a.Counted = true
	a.NoteAddition()
	_, err = d.book.change(ctx, o.Secret, func(o *invite.Offer) error {
		o.Put(key, a)
		return nil
	})
	if err != nil {
		return err
	}
	err = d.passes.sync(ctx)
	if d.cfg.IsTemporary(err) { // the pass of a link that is used up must not stay open
		d.driver.Tasks.Start(func() { d.driver.Persist(d.cfg.Life, d.passes.sync) })
	} else {
		d.driver.Report(err)
	}
	return nil
}

// refuse tells a key why it is not added.
func (d *Desk) refuse(ctx context.Context, o *invite.Offer, key crypto.PublicKey, a invite.Applicant, v invite.Verdict) error {
	refusal := invite.Letter{Kind: invite.Refusal, Owner: o.Owner, Group: o.Group, Nonce: a.Nonce, Reason: v}
	letter := groupdriver.Outgoing{To: key, Content: refusal.Content(), IDPrefix: invite.Marker}
	flush, err := d.cfg.Client.SendToIdentity(ctx, letter)
	if err != nil {
		return err
	}
	flush()
	return nil
}

// outlast lets a group's links hold, on all devices, beyond an epoch that has ended because a member left.
func (d *Desk) outlast(ctx context.Context, n groupdriver.Name, from, to uint32) error {
	err := d.cfg.Records.Sync(ctx)
	if err != nil && !cannotShare(err) {
		return err
	}
	err = d.book.outlast(ctx, n, from, to)
	if err != nil {
		return err
	}
	err = d.book.share(ctx)
	if err != nil {
		return err
	}
	return d.passes.sync(ctx)
}

// Departed implements groupdriver.Links. It moves the client's own links to the new epoch, and tells the admins.
func (d *Desk) Departed(n groupdriver.Name, e groups.Departed, admins []crypto.PublicKey) {
	// Do this at once, for the sake of the requests that this device is deciding.
	d.driver.Report(d.book.outlast(d.cfg.Life, n, e.From, e.To))
	departure := invite.Letter{Kind: invite.Departure, Owner: n.Owner, Group: n.ID, From: e.From, To: e.To}
	d.open.Add(1)
	d.driver.Tasks.Start(func() {
		defer d.open.Add(-1)
		for _, admin := range append(slices.Clone(admins), n.Owner) {
			if admin != d.driver.Table.Self {
				letter := groupdriver.Outgoing{To: admin, Content: departure.Content(), IDPrefix: roster.HostedMarker, Quiet: true}
				_, err := d.cfg.Client.SendToIdentity(d.cfg.Life, letter)
				if err != nil {
					d.cfg.Client.NotTold(admin, err)
				}
			}
		}
		d.driver.Report(d.outlast(d.cfg.Life, n, e.From, e.To))
	})
}
