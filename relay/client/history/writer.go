package history

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/cause"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

const (
	maxBody = 4 << 20 // a relay's own limit is checked when the frame is sent

	// A writer has at most this many unconfirmed entries, and bytes in them.
	windowEntries = 256
	windowBytes   = 8 << 20
)

var errWithdrawn = fmt.Errorf("history: the entry was deleted before it was sent (%w)", context.Canceled)

// A writer numbers a log's entries, and keeps them in the client's Store until the relay has replied. It
// has a goroutine only while there are any.
type writer struct {
	log  *Log
	turn chan struct{} // held by the caller that is next to get room
	room chan struct{} // wakes that caller
	wake chan struct{} // wakes the goroutine

	resumed chan struct{} // closed when the entries that an earlier client has left have ended

	mu      sync.Mutex
	queue   []*pending
	bytes   int
	running bool
	ended   error // why the client has
	run     [8]byte
	number  uint32    // the last one used; zero means that the next entry starts a run
	last    []byte    // the link of the last entry that the relay has confirmed, or nil
	seen    *[16]byte // the roster that the latest reply has named, until it has been compared

	// All entries that are on their way have the same epoch, so the relay stores none after one that it finds outdated.
	epoch uint32
	held  *exchange.Conn // held is a connection on which nothing is sent until all entries that are on their way have been answered.

	outage retry.Outage // During an outage, only the first entry is sent.
}

// A pending entry is guarded by writer.mu.
type pending struct {
	store.Append
	id        entryID
	recorded  bool           // it may be sent
	inherited bool           // inherited is set if an earlier client left the entry.
	sent      bool           // a relay may have it
	inDoubt   int            // its transmissions without a definite answer
	conn      *exchange.Conn // conn is the connection on which the entry is being sent, or was last sent.
	outdated  *outdated      // the refusal on that connection, if it is to be sealed again

	awaited     bool // its caller waits for the result
	lastAttempt bool // it has waited through a whole outage, or a later entry has been stored

	item drain.Item
	done chan struct{}
	err  error // set before done is closed

	// isGone is the result of store.Appends.Discard, or nil. It is set before done is closed.
	isGone func(context.Context) bool
}

// flagNotice marks the body of a pending entry in which the target of a deletion takes the place of items. It is never sent.
const flagNotice = 0x80

// flagQuiet marks the body of a pending entry that must cause no push. It is sent as a flag of the frame.
const flagQuiet = 0x40

// target returns what a notice deletes, as sealDeletion takes it. It is empty for other entries, and once withdrawn.
func (p *pending) target() []byte {
	if b := p.Body[entryHeadSize:]; p.Body[linkSize]&flagNotice != 0 && len(b)%copySize == len(entryID{}) {
		return b
	}
	return nil
}

// mayBeStored reports whether a relay may have stored the entry without confirming it.
func (p *pending) mayBeStored() bool { return p.inherited || p.inDoubt > 0 }

func withUnknownOutcome(err error) error {
	return cause.WithUnknownOutcome(err, "the entry may be stored all the same; look for it in the log")
}

// end gives the entry its result, unless it has one. The caller holds writer.mu.
func (p *pending) end(err error) {
	if !chans.Poll(p.done) {
		p.err = cmp.Or(p.err, err)
		close(p.done)
	}
}

func (p *pending) wait(ctx context.Context) error {
	select {
	case <-p.done:
		return p.result(ctx)
	case <-ctx.Done():
		return withUnknownOutcome(ctx.Err())
	}
}

// result returns the error of an entry that has ended. It first waits until the entry has left the Store, because the next client
// would send an entry that is still there. If the entry may have stayed in the Store, the error says that the outcome is unknown.
func (p *pending) result(ctx context.Context) error {
	if p.isGone == nil || p.isGone(ctx) || errors.Is(p.err, client.ErrOutcomeUnknown) {
		return p.err
	}
	return withUnknownOutcome(p.err)
}

// newWriter returns a writer that begins with the entries that an earlier client has left.
func newWriter(l *Log) *writer {
	w := &writer{
		log: l, turn: make(chan struct{}, 1), room: make(chan struct{}, 1), wake: make(chan struct{}, 1), resumed: make(chan struct{}),
	}
	var left []*pending
	w.update(func() {
		for _, e := range l.parts.Appends.Take(l.id) {
			if len(e.Body) >= entryHeadSize {
				left = append(left, &pending{Append: e, recorded: true, inherited: true, done: make(chan struct{})})
				w.push(left[len(left)-1])
			}
		}
	})
	go func() {
		defer close(w.resumed)
		for _, p := range left {
			if <-p.done; p.err != nil && !errors.Is(p.err, client.ErrClosed) {
				l.parts.Logger.Warn("history: an entry that was queued before the restart has failed", "id", p.id, "err", p.err)
			}
		}
	}()
	return w
}

// post queues an entry, or the notice of a deletion.
func (w *writer) post(ctx context.Context, items [][]byte, target []byte, flags byte, awaited bool) (*pending, error) {
	sends := &w.log.parts.Work.Sends
	if !sends.Enter() {
		return nil, client.ErrClosed
	}
	defer sends.Leave()
	size := entryHeadSize
	for _, item := range items {
		if size += 4 + len(item); size > maxBody {
			return nil, fmt.Errorf("%w: the items of an entry must have less than 4 MiB together", client.ErrTooLarge)
		}
	}
	p := &pending{Append: store.Append{Body: make([]byte, entryHeadSize, size)}, awaited: awaited, done: make(chan struct{})}
	for _, item := range items {
		p.Body = appendField(p.Body, item)
	}
	p.Body[linkSize] = flags
	p.Body = append(p.Body, target...)
	if err := w.enqueue(ctx, p); err != nil {
		return nil, err
	}
	w.record(p)
	return p, nil
}

// await waits for an entry's end, and withdraws it if ctx is done first.
func (w *writer) await(ctx context.Context, p *pending) error {
	select {
	case <-p.done:
		return p.result(ctx)
	case <-ctx.Done():
	}
	if w.withdraw(p, nil) {
		return ctx.Err()
	}
	return withUnknownOutcome(ctx.Err())
}

// enqueue waits for room, and gives p its place and number.
func (w *writer) enqueue(ctx context.Context, p *pending) error {
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		if added, err := w.add(p); added || err != nil {
			return err
		}
		select {
		case <-w.room:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func (w *writer) add(p *pending) (bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended != nil || len(w.queue) >= windowEntries || w.bytes >= windowBytes {
		return false, w.ended
	}
	if w.number == 0 || w.number == math.MaxUint32 {
		rand.Read(w.run[:])
		w.number = 0
	}
	w.number++
	flags := p.Body[linkSize]
	(&entryHead{run: w.run, number: w.number, time: time.Now()}).put(p.Body)
	p.Body[linkSize] = flags
	p.Number = w.log.parts.Appends.Next()
	w.push(p)
	return true, nil
}

// push adds an entry to the queue. The caller holds mu.
func (w *writer) push(p *pending) {
	w.log.parts.Work.Queue.Add(&p.item, drain.Kind{Stored: p.Number != 0, Awaited: p.awaited})
	h := decodeLink(p.Body)
	p.id = newEntryID(w.log.id, h.run, h.position(w.log.parts.Identity.Public()).counter)
	if w.queue, w.bytes = append(w.queue, p), w.bytes+len(p.Body); !w.running {
		w.running = true
		go w.send()
	}
}

// record writes an entry to the Store. If that fails, it returns false, and the entry is sent all the same.
func (w *writer) record(p *pending) bool {
	isWritten := w.log.parts.Appends.Put(w.log.id, p.Append)
	w.update(func() { p.recorded = true })
	return isWritten
}

// withdraw removes the items of an entry that was never sent. The entry itself stays, because readers would take a
// missing number for a gap. If result is not nil, the entry ends at once with result as its error. withdraw reports
// whether the items were removed, also from the Store.
func (w *writer) withdraw(p *pending, result error) (unsent bool) {
	w.update(func() {
		unsent = p.recorded && !p.sent && p.conn == nil && slices.Contains(w.queue, p)
		if unsent {
			w.bytes -= len(p.Body) - entryHeadSize
			p.Body, p.recorded = slices.Clone(p.Body[:entryHeadSize]), false
			if chans.Signal(w.room); result != nil {
				p.end(result)
			}
		}
	})
	return unsent && w.record(p)
}

// cancel withdraws the entry with an ID if it can, and reports whether no relay can have its items.
func (w *writer) cancel(id entryID) bool {
	p := w.find(id)
	if p != nil && p.inherited {
		w.withdraw(p, nil)
		return false
	}
	return p != nil && w.withdraw(p, errWithdrawn)
}

// reject fails an entry that cannot be sent. If later ones have their numbers, it is sent as a withdrawn one first.
func (w *writer) reject(p *pending, err error) {
	var isFollowed bool
	w.update(func() {
		i := slices.Index(w.queue, p)
		isFollowed = i >= 0 && i < len(w.queue)-1 && p.err == nil
		if isFollowed {
			p.err = err
			if p.mayBeStored() {
				p.err = withUnknownOutcome(err)
			}
			p.conn = nil
			p.sent = false
		} else {
			w.settle(p, nil, err)
		}
	})
	if isFollowed {
		w.withdraw(p, nil)
	}
}

// find returns the unconfirmed entry with an ID, or nil.
func (w *writer) find(id entryID) *pending {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.IndexFunc(w.queue, func(p *pending) bool { return p.id == id }); i >= 0 {
		return w.queue[i]
	}
	return nil
}

// forgetLast makes the next entry the writer's first.
func (w *writer) forgetLast() {
	w.update(func() {
		w.last, w.number = nil, 0
		w.log.parts.Appends.SetLast(w.log.id, nil)
	})
}

// update calls f under the lock, and wakes the goroutine.
func (w *writer) update(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	chans.Signal(w.wake)
}

// failAll ends the entries that may be sent, since those after a failed one would follow a gap.
func (w *writer) failAll(err error) {
	w.update(func() {
		for _, p := range slices.Clone(w.queue) {
			if p.recorded {
				w.settle(p, nil, err)
			}
		}
	})
}

// settle ends an entry, unless it has already failed. roster is nil unless the relay has replied. The caller holds mu.
func (w *writer) settle(p *pending, roster *[16]byte, err error) {
	i := slices.Index(w.queue, p)
	if i < 0 {
		return
	}
	if err != nil && p.mayBeStored() {
		err = withUnknownOutcome(err)
	}
	w.queue = slices.Delete(w.queue, i, i+1)
	w.bytes -= len(p.Body)
	w.seen = roster
	if err == nil || len(w.queue) == 0 {
		w.outage = retry.Outage{}
	}
	if err != nil {
		w.number = 0
	} else {
		w.last = slices.Clone(p.Body[:linkSize])
		w.log.parts.Appends.SetLast(w.log.id, w.last)
		w.log.foundEmpty.Store(false)
	}
	switch {
	case p.inherited && roster == nil && !isFinal(err): // it has not reached the relay, and is left for the next client
	case err == nil || p.err != nil: // it is stored, or has no items
		w.log.parts.Appends.Erase(p.Number)
	default:
		p.isGone = w.log.parts.Appends.Discard(p.Number)
	}
	chans.Signal(w.room)
	failure := cmp.Or(p.err, err)
	if failure == errWithdrawn {
		failure = nil
	}
	w.log.parts.Work.Queue.Done(&p.item, failure)
	p.end(err) // last, since whoever waits for it may close the client at once
}

// isFinal reports whether an entry that has failed with err must not be sent by a later client either.
func isFinal(err error) bool {
	return errors.Is(err, client.ErrTooLarge) || errors.Is(err, client.ErrRemoved) ||
		errors.Is(err, client.ErrReadOnly) || isMoved(err)
}
