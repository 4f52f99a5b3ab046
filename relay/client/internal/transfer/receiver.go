package transfer

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
)

// A receiver handles incoming transfers on one goroutine. Others pass it work through jobs.
type receiver struct {
	life    context.Context
	courier Courier
	policy  Policy
	logger  *slog.Logger

	jobs           jobQueue
	decisions      chan decision
	waitingReplies chan struct{}  // holds a token for each reply that waits for a retry
	background     sync.WaitGroup // goroutines that run has started
	sweeper        sweeper

	// Owned by the goroutine in run.
	active    map[key]*download
	history   *history
	crowdedIn Session                // the session in which a stored file was postponed with ErrTooMany, or nil
	reportAll <-chan time.Time       // fires when delayed positions are due; nil if there are none
	undecided map[*postponement]bool // those that have not been reported
	shortages map[key]shortage
	pollSpace <-chan time.Time // nil if there are no shortages
}

// A download is an incoming offer or transfer.
//
// It does not survive a restart, but its partial file does. A part of an unknown transfer makes
// the sender repeat the offer, and continue after what is in that file.
type download struct {
	key    key
	sender Peer // sender is the sender of the latest offer.
	header filepart.Header
	layout layout
	time   time.Time   // time is the time of the first offer.
	stored *storedFile // nil unless the sender may leave the file at the relay

	// Until the policy has decided.
	firstPart    []byte
	inherited    string             // the path of a partial file, or ""; see takeOver
	offer        *Message           // the latest copy of part 0, not acknowledged yet
	cancelPolicy context.CancelFunc // cancels the context of Policy.Accept

	file       *partial // nil until the policy has accepted
	next       int64    // index of the part to write next
	missing    int64    // the value of next when a gap was last noticed
	reported   int64    // the value of next when the sender was last told the position
	reportDue  bool     // the sender is to be told the position at once
	rewindDue  bool     // The sender is to be told the position again, so that it goes back there.
	progressed time.Time
	reason     reason // reason is the reason that the sender has given for a cancel that is still to come.
}

func (d *download) describe() Offer {
	return Offer{
		From: d.key.peer, Transfer: d.key.id, Name: files.LocalName(d.header.Name), Size: d.header.Size,
		Stored: d.stored != nil, Time: d.time,
	}
}

// A decision is the result of an offer: an open file or an error.
type decision struct {
	download  *download
	file      *partial
	err       error
	temporary bool
}

func newReceiver(life context.Context, courier Courier, policy Policy, logger *slog.Logger) *receiver {
	return &receiver{
		life: life, courier: courier, policy: policy, logger: logger,
		jobs:           jobQueue{ready: make(chan struct{}, 1)},
		decisions:      make(chan decision),
		waitingReplies: make(chan struct{}, maxWaitingReplies),
		active:         make(map[key]*download),
		history:        newHistory(),
		undecided:      make(map[*postponement]bool),
		shortages:      make(map[key]shortage),
	}
}

// run implements Manager.Run.
func (r *receiver) run() {
	defer r.background.Wait()
	ticker := time.NewTicker(max(r.policy.Idle/4, time.Second))
	defer ticker.Stop()
	for {
		select {
		case <-r.jobs.ready:
			for r.life.Err() == nil && r.jobs.runNext() {
			}
		case v := <-r.decisions:
			r.handleDecision(v)
		case <-r.reportAll:
			r.reportAll = nil
			r.sendPositions(true)
		case <-r.pollSpace:
			r.checkShortages()
		case <-ticker.C:
			r.expire()
		case <-r.life.Done():
			for _, d := range r.active {
				d.file.close() // the next client can resume it
			}
			for p := range r.undecided {
				r.reportStaying(p)
			}
			return
		}
		r.sendPositions(false)
	}
}

func (r *receiver) handlePart(m *Message, p *filepart.Part) {
	k := key{m.Header.Sender, p.Transfer}
	switch d := r.active[k]; {
	case d == nil && p.Header == nil:
		r.handleStray(k, m, p.Last)
	case d == nil:
		r.handleOffer(k, m, p)
	case p.Header != nil:
		r.handleRepeatedOffer(d, m, p)
	case d.stored != nil:
		r.handleStoredPart(d, m, p)
	case d.file == nil: // it was sent before we restarted
		m.ack()
	default:
		r.handleData(d, m, p)
	}
}

// handleStray answers a part of a transfer that is not active.
func (r *receiver) handleStray(k key, m *Message, last bool) {
	o, known := r.history.get(k)
	if o.postponed != nil {
		r.skipPostponed(o.postponed, m, last && m.isStored())
		return
	}
	defer m.ack()
	if o.complete {
		r.sendHave(m.sender(), k, o.lastPart)
		return
	}
	if !known { // ask for the offer, once
		r.sendOp(m.sender(), k, filepart.Accept)
	}
	if (m.isStored() || o.stored) && !o.reported {
		o.reported = true
		r.courier.SendDiscarded(m.sender(), k.id)
	}
	r.history.set(k, o)
}

// handleOffer checks part 0 of a new transfer, and passes it to the policy.
func (r *receiver) handleOffer(k key, m *Message, p *filepart.Part) {
	d := &download{
		key: k, sender: m.sender(), header: *p.Header, layout: layout{p.Header.Size, int64(len(p.Data))},
		firstPart: p.Data, offer: m, time: m.Time, cancelPolicy: func() {}, progressed: time.Now(),
	}
	if m.isStored() {
		d.stored = new(storedFile)
	}
	o, _ := r.history.get(k)
	r.reportStaying(o.postponed) // the events of two attempts must not mix
	switch {
	case o.complete && o.headerSum == headerSum(&d.header): // we have this very file
		m.ack()
		r.sendHave(d.sender, k, o.lastPart)
	case o.offer == m.Header.ID: // its acknowledgement was lost
		m.ack()
	case !d.layout.fits(p):
		m.ack()
		r.history.set(k, outcome{offer: m.Header.ID})
		r.sendReason(d, ErrDamaged)
		r.sendOp(d.sender, k, filepart.Cancel)
	case r.takeOver(d) || r.makeRoom(k.peer):
		r.askPolicy(d)
	default:
		if d.stored != nil {
			r.crowdedIn = m.Session
		}
		r.postpone(d, ErrTooMany)
	}
}

// askPolicy activates a download. In the background, it calls Policy.Accept and opens the file.
func (r *receiver) askPolicy(d *download) {
	offer := d.describe()
	for _, other := range r.active {
		offer.Underway += other.layout.size - other.layout.offset(other.next)
	}
	r.active[d.key] = d
	ctx, cancel := context.WithCancel(r.life)
	d.cancelPolicy = cancel
	r.background.Go(func() {
		dir, err := r.policy.Accept(ctx, offer)
		v := decision{download: d, temporary: err == nil || errors.Is(err, ErrLater)}
		// After a cancellation, the partial file may belong to another offer of the same transfer.
		v.err = cmp.Or(err, ctx.Err())
		if d.inherited != "" {
			placeInherited(d.inherited, dir, v.err)
		}
		if v.err == nil {
			v.file, v.err = openPartial(ctx, dir, d.key, d.layout)
		}
		if v.err == nil {
			r.sweeper.sweep(v.file)
		}
		select {
		case r.decisions <- v:
		case <-r.life.Done():
			v.file.close()
		}
	})
}

// handleRepeatedOffer handles part 0 of an active transfer. Either the relay has delivered it
// again, or the sender wants to know the position.
func (r *receiver) handleRepeatedOffer(d *download, m *Message, p *filepart.Part) {
	if *p.Header != d.header || int64(len(p.Data)) != d.layout.first {
		m.ack()
		r.fail(d, ErrDamaged)
		return
	}
	redelivered := m.Header.ID == d.offer.Header.ID
	d.sender = m.sender()
	switch {
	case d.stored != nil || m.isStored():
		d.holdOffer(m, redelivered)
	case d.file == nil:
		if !redelivered {
			d.offer.ack()
		}
		d.offer = m
	default:
		m.ack()
		if !redelivered { // the position implies that the file was accepted
			d.offer, d.reportDue = m, true
		}
	}
}

func (r *receiver) handleDecision(v decision) {
	switch d := v.download; {
	case r.active[d.key] == nil: // it has ended meanwhile
		v.file.remove()
	case r.active[d.key] != d: // It has ended and was offered again, so the partial file may be in use.
		v.file.close()
	case v.err != nil && v.temporary:
		r.postpone(d, v.err)
	case v.err != nil:
		r.fail(d, v.err)
	default:
		r.accept(d, v.file)
	}
}

// accept starts writing a file, or resumes it.
func (r *receiver) accept(d *download, file *partial) {
	d.file, d.next, d.reportDue, d.progressed = file, file.resumedParts, true, time.Now()
	switch err := checkSpace(file.root.Name(), d.layout.size-file.size); {
	case err != nil:
		r.postpone(d, err)
	case d.next == 0:
		r.sendOp(d.sender, d.key, filepart.Accept)
		r.write(d, d.firstPart)
	default:
		r.sendOp(d.sender, d.key, filepart.Accept)
		r.progress(d)
	}
	d.firstPart = nil
	if d.stored == nil {
		d.offer.ack()
	} else {
		r.catchUp(d)
	}
}

// handleData handles a part after the first, of an accepted transfer.
func (r *receiver) handleData(d *download, m *Message, p *filepart.Part) {
	defer r.release(d.key, m)
	switch i := int64(p.Index); {
	case !d.layout.fits(p):
		r.fail(d, ErrDamaged)
	case i > d.next && d.missing != d.next:
		d.missing, d.rewindDue = d.next, true
	case i == d.next:
		r.write(d, p.Data)
	}
}

// write writes the next part.
func (r *receiver) write(d *download, data []byte) {
	err := d.file.write(data)
	if err == nil && d.stored != nil { // the relay's copy may be the only one
		err = d.file.sync()
	}
	if err != nil {
		r.postpone(d, err)
		return
	}
	d.next++
	d.progressed = time.Now()
	r.progress(d)
}

// progress reports what has been written, and completes the file if that is all of it.
func (r *receiver) progress(d *download) {
	e := Event{Offer: d.describe(), Done: d.file.size}
	if d.next < d.layout.parts() {
		r.policy.Event(e)
		return
	}
	path, err := d.file.finish(e.Name, d.header.SHA256)
	switch {
	case errors.Is(err, ErrDamaged):
		r.fail(d, err)
		return
	case err != nil:
		r.postpone(d, err)
		return
	}
	last := uint32(d.next - 1)
	r.deactivate(d, outcome{complete: true, lastPart: last, headerSum: headerSum(&d.header)})
	if sent := r.sendHave(d.sender, d.key, last); sent != nil {
		sent.Flush() // the program may exit after the event
	}
	e.Path = path
	r.policy.Event(e)
	if r.crowdedIn != nil && len(r.active) == 0 {
		r.refetch(r.crowdedIn)
		r.crowdedIn = nil
	}
}

// handleCancel ends a transfer that its sender has cancelled.
func (r *receiver) handleCancel(k key) {
	if d := r.active[k]; d != nil {
		r.abandon(d, d.reason.explain(ErrCancelled), outcome{reported: true})
	} else if o, _ := r.history.get(k); o.postponed != nil {
		r.withdraw(k, o.postponed)
	}
}

// expire fails the transfers that have made no progress for too long.
func (r *receiver) expire() {
	for _, d := range r.active {
		if time.Since(d.progressed) >= r.policy.Idle {
			r.fail(d, ErrStalled)
		}
	}
}

// fail ends a transfer for good, and tells its sender.
func (r *receiver) fail(d *download, why error) {
	r.sendReason(d, why)
	o := outcome{reported: d.maySeemSent(), stored: d.stored != nil}
	if o.reported {
		r.courier.SendDiscarded(d.sender, d.key.id)
	}
	r.abandon(d, why, o)
	r.sendOp(d.sender, d.key, filepart.Cancel)
}

// abandon removes a transfer's partial file and reports the final event.
func (r *receiver) abandon(d *download, why error, o outcome) {
	e := Event{Offer: d.describe(), Err: why}
	if d.file != nil {
		e.Done = d.file.size
		d.file.remove()
	}
	o.offer = d.offer.Header.ID
	r.deactivate(d, o)
	r.policy.Event(e)
}

// deactivate moves a transfer to the history, and releases the messages that it holds.
func (r *receiver) deactivate(d *download, o outcome) {
	d.cancelPolicy()
	delete(r.active, d.key)
	r.history.set(d.key, o)
	if d.file == nil || d.stored != nil {
		r.release(d.key, d.offer)
	}
	if d.stored == nil {
		return
	}
	for _, early := range d.stored.takeEarly() {
		r.release(d.key, early.message)
	}
	if o.postponed == nil {
		d.stored.ahead.discard()
	}
}
