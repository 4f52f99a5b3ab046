package client

import (
	"context"
	"crypto/sha256"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
)

// A notice tells the sender of a message that it was not read (spec native.md, "Unreadable
// messages"). Its content is reason u8 ‖ id 16 ‖ for reasonUnreadable, the card.
type notice struct {
	id   [16]byte     // of the message
	card *crypto.Card // the recipient's current one; nil if the message was discarded
}

const (
	noticeType  crypto.ContentType = 7
	noticeLabel                    = "sotto notice v1\x00"
	noticeHead                     = 1 + 16

	reasonUnreadable = 1
	reasonDiscarded  = 2
)

func (n notice) encode() []byte {
	if n.card == nil {
		return append([]byte{reasonDiscarded}, n.id[:]...)
	}
	return slices.Concat([]byte{reasonUnreadable}, n.id[:], n.card.Bytes())
}

func parseNotice(b []byte) (n notice, err error) {
	switch {
	case len(b) == noticeHead && b[0] == reasonDiscarded:
	case len(b) > noticeHead && b[0] == reasonUnreadable:
		n.card, err = crypto.ParseCard(b[noticeHead:])
	default:
		return n, crypto.ErrMalformed
	}
	n.id = [16]byte(b[1:])
	return n, err
}

// maxNotices limits the notices that wait to be sent or handled. It exceeds the default size of
// an inbox. What does not fit comes up again at the next login.
const maxNotices = 1 << 14

// notices sends and handles the notices of a Client. Both can wait for the relay, so they run on
// a goroutine of their own, in order.
type notices struct {
	c      *Client
	warned sync.Once
	work   chan struct{} // with room for one

	mu    sync.Mutex
	queue []func(context.Context)

	published bool // the card was published for the jobs being run; owned by run
}

func newNotices(c *Client) *notices { return &notices{c: c, work: make(chan struct{}, 1)} }

func (ns *notices) post(job func(context.Context)) bool {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if len(ns.queue) == maxNotices {
		return false
	}
	ns.queue = append(ns.queue, job)
	signal(ns.work)
	return true
}

func (ns *notices) run(ctx context.Context) {
	for {
		select {
		case <-ns.work:
		case <-ctx.Done():
			return
		}
		ns.mu.Lock()
		jobs := ns.queue
		ns.queue = nil
		ns.mu.Unlock()
		ns.published = false
		for _, job := range jobs {
			if ctx.Err() == nil {
				job(ctx)
			}
		}
	}
}

// unreadable tells a sender that we lack the key for a message. It first makes sure that the
// relay has a card for which we have the keys. With DiscardUnreadable, it then deletes the message.
func (ns *notices) unreadable(a *arrival) {
	c, to := ns.c, senderOf(&a.frame)
	ns.warned.Do(func() {
		c.cfg.Logger.Warn("client: a message was sealed to a key that this Client does not have; "+e2ee.UnreadableRemedy, "from", to.key)
	})
	if !c.cfg.DiscardUnreadable {
		a.skip()
	}
	ns.post(func(ctx context.Context) {
		if !ns.published {
			_ = c.PublishCard(ctx) // the notice carries the card too
			ns.published = true
		}
		if card, _ := c.keys.Current(); card != nil {
			ns.send(to, notice{a.frame.ID, card})
		}
		if c.cfg.DiscardUnreadable && c.Err() == nil {
			ackUnread(a.session, &a.frame)
		}
	})
}

// discarded tells a sender that a message or file was deleted unread.
func (ns *notices) discarded(to peer, id [16]byte) *pending { return ns.send(to, notice{id: id}) }

// send queues a notice. It returns nil if the same one is pending or the Client has ended.
func (ns *notices) send(to peer, n notice) *pending {
	c, content := ns.c, crypto.Content{Type: noticeType, Data: n.encode()}
	if to.secondary {
		_, _ = c.sendControl(c.life, to, randomID(), content)
	}
	sum := sha256.Sum256(slices.Concat([]byte(noticeLabel), to.key[:], content.Data))
	p, _ := c.sendControl(c.life, peer{key: to.key}, [16]byte(sum[:]), content)
	return p
}

// receive takes a notice from the goroutine that reads.
func (ns *notices) receive(a *arrival) {
	c, from := ns.c, a.letter.From
	n, err := parseNotice(a.letter.Data)
	if err != nil {
		c.drop(from, err)
		ackUnread(a.session, &a.frame)
		return
	}
	queued := ns.post(func(ctx context.Context) {
		if a.keyed && c.isRepeat(a.session, &a.frame, a.key) { // of one that was queued before it
			return
		}
		switch known := ns.handle(ctx, from, n); {
		case !a.kept, c.cfg.Secondary && !known:
			a.skip()
		case c.out.unconfirmed(n.id) == nil:
			ns.consume(a, n)
		case !ns.post(func(context.Context) { ns.consume(a, n) }): // after the other notices are handled
			a.skip()
		}
	})
	if !queued {
		a.skip()
	}
}

// consume acknowledges a notice that has been handled. It first waits until the relay has the
// resealed message, if any, so that the next Client gets the notice if this one ends before that.
func (ns *notices) consume(a *arrival, n notice) {
	c := ns.c
	for changed := c.out.unconfirmed(n.id); changed != nil; changed = c.out.unconfirmed(n.id) {
		<-changed
	}
	switch {
	case c.Err() != nil:
	case n.card == nil:
		a.acknowledge() // not remembered: a file can be sent and refused again under the same ID
	default:
		c.in.settle(a)
	}
}

// handle seals the message of a notice again or reports its failure. It reports whether the
// message is one of this Client's.
func (ns *notices) handle(ctx context.Context, from crypto.PublicKey, n notice) (known bool) {
	c, why := ns.c, ErrDiscarded
	if n.card != nil {
		why = ErrUnreadable
		card := c.sealer.Contacts.Refresh(ctx, from, n.card)
		switch o := c.out.originalOf(from, n.id); {
		case o == nil:
			if card != nil && c.out.isResealedTo(n.id, card) {
				return true // by an earlier Client with this Store
			}
		case card != nil && card.Serial() > o.serial:
			if c.reseal(ctx, o, card) == nil {
				return true
			}
		case o.resealed && n.card.Serial() <= o.serial:
			return true // it is about an earlier attempt
		}
	}
	if ctx.Err() != nil || c.files.IsSending(from, n.id) ||
		c.out.failIf(n.id, func(p *pending) bool { return p.to == from }, why) {
		return true
	}
	known = c.out.forgetOriginal(from, n.id)
	if known || !c.cfg.Secondary {
		c.cfg.Logger.Debug("client: a stored message was not read", "to", from, "err", why)
		c.cfg.Trace.Revoked(from, Receipt{n.id, Stored}, why)
	}
	return known
}
