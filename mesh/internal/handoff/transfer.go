package handoff

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
)

const (
	// LeaseTimeout is how long the other relay has to answer an entry.
	LeaseTimeout = 60 * time.Second

	// MaxAttempts is how often an entry is sent for one attachment. Then it stays here, and others pass it.
	MaxAttempts = 3

	// MaxLeasedBytes and maxLeases limit the unanswered entries of one client.
	MaxLeasedBytes = 2 << 20
	maxLeases      = 64

	maxLeasedOnLink = 8 << 20 // bytes
)

// A transfer moves a client's mail to the relay where the client is. Each entry is leased, sent,
// and deleted when the other relay has stored it, so it is always on at least one relay. A
// goroutine does the work, and exits whenever there is none.
type transfer struct {
	cfg    *Config
	lender *Lender
	leases *Leases
	client crypto.PublicKey
	wake   chan struct{}

	// previous is a stopped transfer that may still have leases. Until it has ended, this one would
	// skip those entries and send later ones first.
	previous *transfer

	credit     int       // entries that may still be sent
	until      time.Time // when the attachment ends
	isClaimed  bool      // there is no attachment, so sealed messages stay
	renewed    bool      // the client has attached again, so attempts must be reset
	running    bool      // there is a goroutine
	stopped    bool
	unanswered map[*lease]struct{}
	bytes      int      // bytes is the size of the unanswered entries.
	done       []uint64 // entries to delete from the inbox

	attempts map[uint64]int // attempts counts the attempts of each entry. Only the goroutine uses it.
}

func newTransfer(ld *Lender, ls *Leases, client crypto.PublicKey, previous *transfer) *transfer {
	if previous != nil && previous.previous != nil { // it has not started
		previous = previous.previous
	}
	return &transfer{
		cfg: ld.cfg, lender: ld, leases: ls, client: client, previous: previous, wake: make(chan struct{}, 1),
		unanswered: make(map[*lease]struct{}), attempts: make(map[uint64]int),
	}
}

// resume makes the transfer look for work. t may be nil.
func (t *transfer) resume() {
	switch {
	case t == nil || t.stopped:
	case t.running:
		chans.Signal(t.wake)
	case t.previous != nil && t.previous.running: // its end resumes this one
	default:
		t.running, t.previous = true, nil
		t.cfg.Exec.Go(t.run)
	}
}

// stop makes the transfer release its leases and end. t may be nil.
func (t *transfer) stop() {
	if t != nil {
		t.stopped = true
		chans.Signal(t.wake)
	}
}

func (t *transfer) over(now time.Time) bool { return t.stopped || !now.Before(t.until) }

// takeLeases removes the leases for which match holds, and returns their entries.
func (t *transfer) takeLeases(match func(*lease) bool) (seqs []uint64) {
	for x := range t.unanswered {
		if match(x) {
			t.leases.remove(x)
			seqs = append(seqs, x.seq)
		}
	}
	return seqs
}

// The methods from here on are called without the lock. Only release may also be called with it.

func (t *transfer) run() {
	exec := t.cfg.Exec
	for {
		exec.Lock()
		now := time.Now()
		over := t.over(now) || !exec.Running()
		done := t.done
		t.done = nil
		if t.renewed {
			clear(t.attempts)
			t.renewed = false
		}
		late := t.takeLeases(func(x *lease) bool { return over || t.leases.link.Traffic.Late(x.arrives, LeaseTimeout, now) })
		if t.isClaimed && len(late) > 0 && !over { // the client may be elsewhere, and nothing orders claims
			t.stop()
		}
		count := min(t.credit, maxLeases-len(t.unanswered))
		bytes := min(MaxLeasedBytes-t.bytes, maxLeasedOnLink-t.leases.bytes)
		wasClaimed := t.isClaimed
		wait := LeaseTimeout / 4
		if t.leases.bytes >= maxLeasedOnLink { // other transfers free it, and do not wake this one
			wait = peering.Tick
		}
		exec.Unlock()

		t.check(t.delete(done))
		t.release(late)
		more := false
		if !over {
			var err error
			more, err = t.sendBatch(count, bytes, wasClaimed, now)
			t.check(err)
		}
		if !more && t.tryExit(over) {
			return
		}
		if !over {
			select {
			case <-t.wake:
			case <-time.After(wait):
			case <-exec.Context().Done():
			}
		}
	}
}

// tryExit reports whether the goroutine may exit, which it may unless an entry awaits DONE or
// deletion, or the transfer was resumed while it read the inbox.
func (t *transfer) tryExit(over bool) bool {
	t.cfg.Exec.Lock()
	defer t.cfg.Exec.Unlock()
	if len(t.unanswered)+len(t.done) > 0 || !over && len(t.wake) > 0 {
		return false
	}
	t.running = false
	t.lender.idle(t)
	return true
}

// sendBatch sends entries, up to about the given count and size. more reports whether there are
// others, or may be soon.
//
// If wasClaimed is set, the batch began for a claim. It then skips every sealed entry, even if an attachment arrives
// during the batch. Otherwise later sealed entries would overtake the entries that the batch has already skipped.
func (t *transfer) sendBatch(count, bytes int, wasClaimed bool, now time.Time) (more bool, err error) {
	var lastWanted *inbox.Entry
	for e, err := range t.cfg.Inbox.Entries(t.context(), locate.AddressOf(t.client), 1) {
		if err != nil {
			return false, err
		}
		if t.attempts[e.Seq] >= MaxAttempts || atHopLimit(e.Flags) || len(e.Data) < frame.BrepHeaderSize || len(e.Data) > peering.MaxMessage {
			continue
		}
		if t.cfg.Server.Wanted(e) {
			lastWanted = e
			continue // the transfer is resumed if that session skips it, or ends
		}
		if lastWanted != nil && !t.cfg.Server.Wanted(lastWanted) {
			return true, nil // it has been skipped meanwhile, and e must not overtake it
		}
		if count <= 0 || bytes <= 0 {
			return true, nil
		}
		switch sent, err := t.send(e, wasClaimed, now); {
		case err != nil:
			return false, err
		case sent:
			count--
			bytes -= len(e.Data)
			more = true
		}
	}
	return more, nil
}

// send leases and sends an entry. It returns false if the entry is leased already, is gone or must stay.
func (t *transfer) send(e *inbox.Entry, wasClaimed bool, now time.Time) (sent bool, err error) {
	t.cfg.Exec.Lock()
	defer t.cfg.Exec.Unlock()
	if t.stopped {
		return true, nil // the next round ends the transfer
	}
	if (wasClaimed || t.isClaimed) && isSealed(e.Data) {
		return false, nil
	}
	// run releases the entry earlier, as soon as DONE is late.
	leased, err := t.cfg.Inbox.Lease(t.context(), locate.AddressOf(t.client), now.Add(LeaseTimeout+2*deadline.MaxTransit), e.Seq)
	if err != nil || len(leased) == 0 {
		return false, err
	}
	t.attempts[e.Seq]++
	t.credit--
	l, flags, id := t.leases.link, e.Flags, brepstore.OriginalID(e)
	if e.Form == frame.FormLegacy {
		flags = 0
	}
	if from, ok := locate.ClientOf(e.From); ok {
		key := deliveryKey{messageKey{from, id}, t.client}
		if flags&frame.FlagReceipt != 0 { // it may be read before DONE is here
			t.lender.departures.add(key, l, frame.ReceiptStored, now)
		}
		t.lender.arrivals.leased(key, now)
		t.lender.borrowed.movesOn(key)
	}
	entry := linkframe.Entry{Number: t.leases.add(t, e, now).number, Expires: e.Expires, Frame: withHeader(e.Data, flags+oneHop, id)}
	l.Touch(now)
	l.Send(frame.TypeWaited, linkframe.AppendWaited(nil, e.Stored))
	l.Send(frame.TypeEntry, entry.Append(nil))
	return true, nil
}

// delete removes entries from the inbox.
func (t *transfer) delete(seqs []uint64) error {
	if len(seqs) == 0 {
		return nil
	}
	_, err := t.cfg.Server.Remove(t.context(), locate.AddressOf(t.client), seqs...)
	if err != nil { // they would stay hidden until their leases end
		t.release(seqs)
	}
	return err
}

func (t *transfer) release(seqs []uint64) {
	t.check(t.cfg.Inbox.Release(t.context(), locate.AddressOf(t.client), seqs...))
}

// context outlasts the mesh, so that leases can be released while it stops.
func (t *transfer) context() context.Context { return context.WithoutCancel(t.cfg.Exec.Context()) }

func (t *transfer) check(err error) {
	if err != nil {
		t.cfg.Log.Error("mesh: cannot access the inbox", "err", err)
	}
}
