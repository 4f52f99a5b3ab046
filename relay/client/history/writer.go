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

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client"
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
}

// A pending entry is guarded by writer.mu.
type pending struct {
	store.Append
	id        entryID
	recorded  bool           // it may be sent
	inherited bool           // from an earlier client
	link      *exchange.Link // on which it was last sent

	done chan struct{}
	err  error // set before done is closed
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

// end gives the entry its result, unless it has one. The caller holds writer.mu.
func (p *pending) end(err error) {
	select {
	case <-p.done:
	default:
		p.err = cmp.Or(p.err, err)
		close(p.done)
	}
}

func (p *pending) wait(ctx context.Context) error {
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
		return ctx.Err()
	}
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
func (w *writer) post(ctx context.Context, items [][]byte, target []byte, flags byte) (*pending, error) {
	size := entryHeadSize
	for _, item := range items {
		if size += 4 + len(item); size > maxBody {
			return nil, fmt.Errorf("%w: the items of an entry must have less than 4 MiB together", client.ErrTooLarge)
		}
	}
	p := &pending{Append: store.Append{Body: make([]byte, entryHeadSize, size)}, done: make(chan struct{})}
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
	err := p.wait(ctx)
	if err != nil {
		w.withdraw(p, nil)
	}
	return err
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
	h := decodeLink(p.Body)
	p.id = newEntryID(w.log.id, h.run, h.position(w.log.parts.Identity.Public()).counter)
	if w.queue, w.bytes = append(w.queue, p), w.bytes+len(p.Body); !w.running {
		w.running = true
		go w.send()
	}
}

// record writes an entry to the Store. If that fails, the entry is sent all the same.
func (w *writer) record(p *pending) {
	w.log.parts.Appends.Put(w.log.id, p.Append)
	w.update(func() { p.recorded = true })
}

// withdraw removes the items of an entry that was never sent. The entry itself stays, because readers would
// take a missing number for a gap.
// If result is not nil, the entry ends with that at once.
func (w *writer) withdraw(p *pending, result error) (unsent bool) {
	w.update(func() {
		if unsent = p.recorded && p.link == nil && slices.Contains(w.queue, p); unsent {
			w.bytes -= len(p.Body) - entryHeadSize
			p.Body, p.recorded = slices.Clone(p.Body[:entryHeadSize]), false
			if signal(w.room); result != nil {
				p.end(result)
			}
		}
	})
	if unsent {
		w.record(p)
	}
	return unsent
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
		if i := slices.Index(w.queue, p); i >= 0 && i < len(w.queue)-1 && p.err == nil {
			isFollowed, p.err, p.link = true, err, nil
		}
	})
	if isFollowed {
		w.withdraw(p, nil)
	} else {
		w.settle(p, nil, err)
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
	signal(w.wake)
}

// send runs until no entry is left, or the client ends. Its entries then stay in the Store.
func (w *writer) send() {
	if err := w.log.parts.Links.Retry(context.Background(), w.sendOn); err != nil {
		w.update(func() {
			for _, p := range w.queue {
				p.end(err)
			}
			w.queue, w.ended = nil, err
			signal(w.room)
		})
	}
}

func (w *writer) sendOn(link *exchange.Link) error {
	for {
		t, idle := w.next(link)
		switch {
		case idle:
			return nil
		case t == nil:
			select {
			case <-w.wake:
				continue
			case <-link.Context.Done():
				return exchange.ErrDisconnected
			}
		}
		err := w.transmit(link, t)
		switch {
		case link.Context.Err() != nil || errors.Is(err, exchange.ErrDisconnected):
			return exchange.ErrDisconnected
		case errors.Is(err, client.ErrClosed):
			return err
		case errors.Is(err, client.ErrTooLarge), err == errCannotDelete:
			w.reject(t.entry, err)
		case err != nil:
			for _, p := range w.recorded() { // the later ones would follow a gap
				w.settle(p, nil, err)
			}
		}
	}
}

// A transmission is an entry on its way to the relay.
type transmission struct {
	entry    *pending
	previous []byte // see fieldPrevious
	fresh    bool
	seen     *[16]byte
}

// transmit seals an entry and sends it. Its body no longer changes, since it cannot be withdrawn.
func (w *writer) transmit(link *exchange.Link, t *transmission) error {
	l, p := w.log, t.entry
	body, head := slices.Clone(p.Body), decodeLink(p.Body)
	if head.number == 1 && l.foundEmpty.Load() {
		l.checked.Store(false) // others may have written since
	}
	view, err := l.writableView(link.Context, link, t.seen)
	if err == nil {
		err = l.checkAccess(link.Context, link)
	}
	if err != nil {
		return err
	}
	head.foundEmpty, head.fresh = head.number == 1 && l.foundEmpty.Load(), t.fresh
	head.put(body)

	f, after := &frame.Brep{Type: frame.TypeAppend, ID: [16]byte(p.id[idFrameAt:])}, trailer{fieldPrevious: t.previous}
	if target := p.target(); target == nil {
		if len(body) == entryHeadSize || p.Body[linkSize]&flagQuiet != 0 {
			f.Flags = logs.FlagQuiet
		}
		sealInto(f, l.parts.Identity, view, logs.Header{Log: l.id}, body, after)
	} else if !slices.Contains(link.Features, logs.DeleteFeature) {
		return errCannotDelete
	} else {
		f = l.sealDeletion(view, target, f, body[:entryHeadSize], after)
	}
	return link.Send(link.Context, f, func(r *logs.Reply) { w.settle(p, &r.Roster, refusal(r)) })
}

// next returns the next entry to send on link, or nil if there is none yet. If idle is true, the goroutine
// must end.
func (w *writer) next(link *exchange.Link) (t *transmission, idle bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.IndexFunc(w.queue, func(p *pending) bool { return p.link != link })
	if i < 0 || !w.queue[i].recorded {
		w.running = len(w.queue) > 0
		return nil, !w.running
	}
	p := w.queue[i]
	t = &transmission{entry: p, previous: w.previous(i), fresh: p.link == nil && !p.inherited, seen: w.seen}
	p.link, w.seen = link, nil
	return t, false
}

// previous returns the link of the entry that precedes one in the queue, or nil. That entry must be in the log
// before it, so a run does not name an unconfirmed entry of a run that has failed. The caller holds mu.
func (w *writer) previous(i int) []byte {
	startsRun := decodeLink(w.queue[i].Body).number == 1
	if i > 0 && (!startsRun || w.queue[i-1].inherited) {
		return slices.Clone(w.queue[i-1].Body[:linkSize])
	}
	if stored := w.log.parts.Appends.Last(w.log.id); len(stored) == linkSize && (startsRun || w.last == nil) {
		return stored
	}
	return w.last
}

func (w *writer) recorded() []*pending {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.queue), func(p *pending) bool { return !p.recorded })
}

// settle ends an entry, unless it has already failed. roster is nil unless the relay has replied.
func (w *writer) settle(p *pending, roster *[16]byte, err error) {
	w.update(func() {
		i := slices.Index(w.queue, p)
		if i < 0 {
			return
		}
		w.queue, w.bytes, w.seen = slices.Delete(w.queue, i, i+1), w.bytes-len(p.Body), roster
		if err != nil {
			w.number = 0
		} else {
			w.last = slices.Clone(p.Body[:linkSize])
			w.log.parts.Appends.SetLast(w.log.id, w.last)
			w.log.foundEmpty.Store(false)
		}
		// An entry of an earlier client that has not reached the relay is left for the next one.
		if !p.inherited || roster != nil || errors.Is(err, client.ErrTooLarge) || errors.Is(err, client.ErrRemoved) {
			w.log.parts.Appends.Erase(p.Number)
		}
		signal(w.room)
		p.end(err)
	})
}

// signal wakes the reader of a channel with a capacity of one, without blocking.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
