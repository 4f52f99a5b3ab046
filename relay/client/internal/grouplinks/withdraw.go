package grouplinks

import (
	"context"
	"sync/atomic"

	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
)

// This file lets a key withdraw its requests by leaving the group (spec invitations.md, "Withdrawn requests").

// Observe shows the Desk a letter that is for the driver. A "leave" signal is acknowledged only when both the Desk
// and the driver have handled it.
func (d *Desk) Observe(in *groupdriver.Incoming) {
	signal, isSignal := roster.ParseSignal(in.ID, in.Content)
	if !isSignal || signal.Kind != roster.Leave || !in.Kept || d.cfg.Secondary {
		return
	}
	var handled atomic.Int32
	acknowledge := in.Acknowledge
	in.Acknowledge = func() {
		if handled.Add(1) == 2 {
			acknowledge()
		}
	}
	d.accept(&deskLetter{in: in, applicant: applicant{in.From, signal.Group}, isLeave: true, leftIn: signal.Epoch})
}

// withdraw ends the requests that a "leave" signal has made void, and the sender's requests that wait for approval.
func (d *Desk) withdraw(ctx context.Context, leave *deskLetter) error {
	who := leave.applicant
	err := d.cfg.Records.Refresh(ctx)
	if err != nil && !cannotShare(err) {
		return err
	}
	unlock, err := d.turn.Acquire(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	offers, err := d.book.allOffers(ctx)
	if err != nil {
		return err
	}
	for _, o := range offers {
		a := o.Applicants[who.key]
		nonce, isOpen := a.Nonce, a.Waiting
		for _, request := range leave.voided {
			if request.Secret == o.Secret {
				nonce, isOpen = request.Nonce, true
			}
		}
		if !isOpen || NameOf(&o.Link).Address() != who.group {
			continue
		}
		_, err = d.book.change(ctx, o.Secret, func(o *invite.Offer) error {
			o.Withdraw(who.key, nonce, d.driver.Clock.Now())
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// An inboxPass records that the inbox was read to its end on a connection. arrivals is how many letters the Desk had
// received by then. All letters that were waiting behind those letters have arrived too.
type inboxPass struct {
	link     *exchange.Conn
	arrivals uint64
}

// compareAfterInbox is like compareHere, but makes sure that the letters which were waiting in the inbox behind the
// request l have arrived. One of them may withdraw the request.
func (d *Desk) compareAfterInbox(ctx context.Context, n groupdriver.Name, l *deskLetter) (*groups.State, error) {
	for {
		s, err := d.cfg.compareHere(ctx, n)
		link := d.cfg.Connections.Current()
		isLive := l.in.Waited == 0 && l.link == link
		isPassed := d.passed.link == link && d.passed.arrivals >= l.number
		if err != nil || d.cfg.PassInbox == nil || link != nil && (isLive || isPassed) {
			return s, err
		}
		err = d.cfg.PassInbox(ctx)
		if err != nil {
			return nil, err
		}
		d.passed = inboxPass{link, d.arrivals.Load()}
	}
}
