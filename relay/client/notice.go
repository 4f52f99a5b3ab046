package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/cards"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/inbound"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// A notice tells the sender of a message that it was not read (spec native.md, "Unreadable
// messages"). Its content is reason u8 ‖ id 16 ‖ for reasonUnreadable, the card. It is an ordinary
// sealed message, so it waits for an offline sender, crosses any relay, and cannot be forged by one.
type notice struct {
	id   [16]byte     // id is the ID of the message.
	card *crypto.Card // card is the recipient's current card, or nil if the message was discarded.
	late bool         // late is set if the message was discarded because of its deadline.

	buries   bool // buries is set if the message is a dead job, which must not be deleted.
	refusals int  // refusals counts how often the relay has refused the notice.

	// again is set if the notice answers a repeat. It must then differ from the first notice, which may have been read.
	again bool
}

const (
	noticeType crypto.ContentType = 7
	noticeHead                    = 1 + 16

	reasonUnreadable = 1
	reasonDiscarded  = 2
	reasonLate       = 3
)

func (n notice) encode() []byte {
	if n.late {
		return append([]byte{reasonLate}, n.id[:]...)
	}
	if n.card == nil {
		return append([]byte{reasonDiscarded}, n.id[:]...)
	}
	return slices.Concat([]byte{reasonUnreadable}, n.id[:], n.card.Bytes())
}

func parseNotice(b []byte) (n notice, err error) {
	switch {
	case len(b) == noticeHead && b[0] == reasonDiscarded:
	case len(b) == noticeHead && b[0] == reasonLate:
		n.late = true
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

// A noticeWorker reports unreadable and discarded messages, and handles incoming notices. Both can wait for the
// relay, so they run on a goroutine of their own, in order.
type noticeWorker struct {
	cfg         *Config
	life        *lifetime
	in          *inbound.Queue
	count       *counters
	out         *outbox.Outbox
	sender      *sender
	keys        *e2ee.Keyring
	cards       *cards.Publisher
	files       *transfer.Manager
	connections *exchange.Table

	work chan struct{} // work has a capacity of one, and is signaled when the queue has jobs.

	// These gates are never closed.
	discarding drain.Gate // discard enters this gate, since its notice may arrive before it has posted its work.
	reporting  drain.Gate // This gate is held from the report of an incoming discard notice until its acknowledgement.

	mu    sync.Mutex
	queue []func(context.Context)

	published bool // published is set once the card was published for the present jobs. It belongs to run.
}

func (w *noticeWorker) post(job func(context.Context)) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == maxNotices {
		return false
	}
	w.queue = append(w.queue, job)
	chans.Signal(w.work)
	return true
}

// flush waits until the posted work and the running calls of discard have finished, or until ctx is done.
func (w *noticeWorker) flush(ctx context.Context) {
	_ = w.discarding.Wait(ctx)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if w.post(func(context.Context) { cancel() }) {
		<-ctx.Done()
	}
}

// reportPatience limits the wait of awaitReport, since a report calls the application's hooks.
const reportPatience = 100 * time.Millisecond

// awaitReport waits until a notice that is being reported has been acknowledged. Otherwise the next Client would get
// the notice too. If that Client had sent the same letter again, it would mistake the notice for the new result.
func (w *noticeWorker) awaitReport() {
	ctx, cancel := context.WithTimeout(w.life, reportPatience)
	defer cancel()
	_ = w.reporting.Wait(ctx)
}

func (w *noticeWorker) run() {
	ctx := w.life
	for {
		if chans.Await(ctx, w.work) != nil {
			return
		}
		w.mu.Lock()
		jobs := w.queue
		w.queue = nil
		w.mu.Unlock()
		w.published = false
		for _, job := range jobs {
			if ctx.Err() == nil {
				job(ctx)
			}
		}
	}
}

// unreadable tells a sender that we lack the key for a message. It first makes sure that the
// relay has a card for which we have the keys. With DiscardUnreadable, it then deletes the message.
// A hosted group's letter is always deleted, since every device can learn the same from the relay.
func (w *noticeWorker) unreadable(a *inbound.Arrival) {
	to := senderOf(&a.Frame)
	isDispensable := roster.IsDispensable(a.Frame.ID)
	discards := w.cfg.DiscardUnreadable || isDispensable
	if !discards {
		a.Leave(poolwire.Unreadable)
	}
	w.post(func(ctx context.Context) {
		if !w.published {
			w.publishCard(ctx)
			w.published = true
		}
		if card, _ := w.keys.Current(); card != nil {
			_, _ = w.sender.sendNotice(to, notice{id: a.Frame.ID, card: card})
		}
		if discards && w.life.Reason() == nil {
			a.Discard()
		}
	})
}

// cardBackoff is short, because the other notices wait meanwhile.
var cardBackoff = retry.Backoff{Min: time.Second, Max: 30 * time.Second, Jitter: retry.HalfJitter}

// publishCard waits until the relay has our card or has refused it for good. Before that, the relay would drop a letter that is
// resealed to the card as a duplicate of the unreadable one, and still confirm it.
func (w *noticeWorker) publishCard(ctx context.Context) {
	for failures := 0; isTemporary(w.cards.Publish(ctx)); failures++ {
		if !retry.Sleep(ctx, cardBackoff.Delay(failures)) {
			return
		}
	}
}

// discard deletes a letter at the relay, and closes done then. It first waits until the relay has the notice for the letter's
// sender. If the Client ends before that, the letter comes again, and the next Client sends the notice.
func (w *noticeWorker) discard(a *inbound.Arrival, n notice) (done chan struct{}) {
	w.discarding.Enter()
	defer w.discarding.Leave()
	done = make(chan struct{})
	answer := func(err error) {
		switch {
		case w.life.Reason() != nil:
			a.Skip()
		case errors.Is(err, ErrTemporary):
			if !a.IsJob() { // A skipped job would be run again by another worker.
				a.Skip()
			}
			w.discardLater(a, n)
		case n.buries:
			a.Answer(poolwire.Bury, uint32(poolwire.Exhausted))
		case a.IsJob():
			a.Answer(poolwire.Discard, 0)
		default:
			// The letter is also discarded if its sender's inbox has no room for the notice. Otherwise a sender that
			// never reads its mail would fill this inbox with skipped letters.
			a.Discard()
		}
		close(done)
	}
	if a.Frame.Type != frame.TypeSealed {
		answer(nil)
		return done
	}
	sent, _ := w.sender.sendNotice(senderOf(&a.Frame), n)
	queued := w.post(func(ctx context.Context) {
		var err error
		if sent != nil { // If sent is nil, an earlier job has waited for the same notice.
			err = w.secure(ctx, sent)
		}
		answer(err)
	})
	if !queued { // The notice may not have reached the relay yet.
		a.Skip()
		close(done)
	}
	return done
}

// noticeBackoff spaces the attempts to send a notice after an outage of the relay.
var noticeBackoff = retry.Backoff{Min: 10 * time.Second, Max: 10 * time.Minute, Jitter: retry.HalfJitter}

// discardLater calls discard again after a pause. It does nothing if the connection has ended by then, since the next
// connection delivers the letter again.
func (w *noticeWorker) discardLater(a *inbound.Arrival, n notice) {
	conn := w.connections.Current()
	if conn == nil {
		return
	}
	delay := noticeBackoff.Delay(n.refusals)
	n.refusals++
	time.AfterFunc(delay, func() {
		if conn.Context.Err() == nil {
			w.post(func(context.Context) { w.discard(a, n) })
		}
	})
}

// secure waits for a notice's receipt. One that is only handed over goes into the Store, since that session may end while the
// relay's store is failing. Having the relay store every notice would let a burst of them overflow the sender's inbox.
func (w *noticeWorker) secure(ctx context.Context, sent *outbox.Message) error {
	r, err := w.out.Await(ctx, sent)
	if err != nil || r.Status != outbox.Handed {
		return err
	}
	if err := w.out.Persist(sent); err != nil && ctx.Err() == nil {
		w.cfg.Trace.StoreFailed(err)
	}
	return nil
}

// discardAgain answers the repeat of a letter that was discarded.
func (w *noticeWorker) discardAgain(a *inbound.Arrival, late bool) {
	n := notice{id: a.Frame.ID, late: late, again: true}
	if !w.post(func(context.Context) { w.discard(a, n) }) {
		a.Skip()
	}
}

// receive queues an incoming notice. If it is overheard, the session does not read letters, so it may be about another
// Client's message.
func (w *noticeWorker) receive(a *inbound.Arrival, overheard bool) {
	from := letterOf(a).From
	n, err := parseNotice(letterOf(a).Data)
	if err != nil {
		w.count.drop(from, err)
		a.Discard()
		return
	}
	queued := w.post(func(ctx context.Context) {
		// This is a repeat of a notice that was queued earlier.
		if w.in.Classify(a.Key, &a.Frame, a.Session) == inbound.IsConsumed {
			w.count.repeats.Add(1)
			a.Acknowledge()
			return
		}
		if n.card == nil {
			w.reporting.Enter()
			defer w.reporting.Leave()
		}
		switch known := w.handle(ctx, from, n, overheard); {
		case !a.Kept, overheard && !known:
			a.Skip()
		case w.out.Unconfirmed(n.id) == nil:
			w.consume(a, n)
		case !w.post(func(context.Context) { w.consume(a, n) }): // The notice is consumed after the others have been handled.
			a.Skip()
		}
	})
	if !queued {
		a.Skip()
	}
}

// consume acknowledges a notice that has been handled. It first waits until the relay has the
// resealed message, if any, so that the next Client gets the notice if this one ends before that.
func (w *noticeWorker) consume(a *inbound.Arrival, n notice) {
	for changed := w.out.Unconfirmed(n.id); changed != nil; changed = w.out.Unconfirmed(n.id) {
		<-changed
	}
	switch {
	case w.life.Reason() != nil:
	case n.card == nil:
		a.Acknowledge() // The notice is not remembered, since a file can be sent and refused again under the same ID.
	default:
		w.in.Consume(a, 0)
	}
}

// handle seals the message of a notice again or reports its failure. It reports whether the
// message is one of this Client's.
func (w *noticeWorker) handle(ctx context.Context, from crypto.PublicKey, n notice, overheard bool) (known bool) {
	why := ErrDiscarded
	if n.late {
		why = ErrDeadline
	}
	if n.card != nil {
		why = ErrUnreadable
		card := w.sender.sealer.Contacts.Refresh(ctx, from, n.card)
		switch o := w.out.OriginalOf(from, n.id); {
		case o == nil:
			if card != nil && w.out.IsResealedTo(from, n.id, card) {
				// The letter was resealed by an earlier Client with this Store, or after an earlier copy of this notice.
				return true
			}
		case card != nil && card.Serial() > o.Serial:
			if w.sender.reseal(ctx, o, card) == nil {
				return true
			}
		case o.Resealed && n.card.Serial() <= o.Serial:
			return true // The notice is about an earlier attempt.
		}
	}
	w.out.NoteConsumed(from, n.id)
	if n.card == nil {
		w.out.NoteDiscarded(from, n.id, why)
	}
	if ctx.Err() != nil || w.files.IsSending(from, n.id) || w.out.FailTo(from, n.id, why) {
		return true
	}
	known = w.out.ForgetOriginal(from, n.id)
	if (known || !overheard) && !roster.IsDispensable(n.id) {
		w.cfg.Logger.Debug("client: a stored message was not read", "to", from, "err", why)
		w.cfg.Trace.Revoked(from, Receipt{n.id, Stored}, why)
	}
	return known
}
