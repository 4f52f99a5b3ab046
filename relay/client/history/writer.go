package history

import (
	"context"
	"crypto/rand"
	"encoding/binary"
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

// A writer numbers a log's entries, and keeps them in the client's Store until the relay has replied. It
// has a goroutine only while there are any.
type writer struct {
	log  *Log
	turn chan struct{} // held by the caller that is next to get room
	room chan struct{} // wakes that caller
	wake chan struct{} // wakes the goroutine

	lastID [16]byte // belongs to the goroutine; see nextID

	resumed chan struct{} // closed when the entries that an earlier client has left have ended

	mu      sync.Mutex
	queue   []*pending
	bytes   int
	running bool
	ended   error // why the client has
	run     [8]byte
	number  uint32    // the last one used; zero means that the next entry starts a run
	seen    *[16]byte // the roster that the latest reply has named, until it has been compared
}

// A pending entry is guarded by writer.mu, except for frame, which belongs to the goroutine.
type pending struct {
	store.Append
	recorded  bool // it may be sent
	inherited bool // from an earlier client
	done      chan error
	link      *exchange.Link // on which it was last sent
	frame     *frame.Brep
}

// newWriter returns a writer that begins with the entries that an earlier client has left.
func newWriter(l *Log) *writer {
	w := &writer{
		log: l, turn: make(chan struct{}, 1), room: make(chan struct{}, 1), wake: make(chan struct{}, 1), resumed: make(chan struct{}),
	}
	rand.Read(w.lastID[:])
	left := l.parts.Appends.Take(l.id)
	done := make(chan error, len(left))
	w.update(func() {
		for _, e := range left {
			w.push(&pending{Append: e, recorded: true, inherited: true, done: done})
		}
	})
	go func() {
		defer close(w.resumed)
		for range left {
			if err := <-done; err != nil && !errors.Is(err, client.ErrClosed) {
				l.parts.Logger.Warn("history: an entry that was queued before the restart has failed", "err", err)
			}
		}
	}()
	return w
}

func (w *writer) append(ctx context.Context, items [][]byte) error {
	size := entryHeadSize
	for _, item := range items {
		if size += 4 + len(item); size > maxBody {
			return fmt.Errorf("%w: the items of an entry must have less than 4 MiB together", client.ErrTooLarge)
		}
	}
	p := &pending{Append: store.Append{Body: make([]byte, entryHeadSize, size)}, done: make(chan error, 1)}
	for _, item := range items {
		p.Body = appendField(p.Body, item)
	}
	if err := w.enqueue(ctx, p); err != nil {
		return err
	}
	w.record(p)
	select {
	case err := <-p.done:
		return err
	case <-ctx.Done():
		w.withdraw(p)
		return ctx.Err()
	}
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
	(&entryHead{run: w.run, number: w.number, time: time.Now()}).put(p.Body)
	p.Number = w.log.parts.Appends.Next()
	w.push(p)
	return true, nil
}

// push adds an entry to the queue. The caller holds mu.
func (w *writer) push(p *pending) {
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
func (w *writer) withdraw(p *pending) {
	var unsent bool
	w.update(func() {
		if unsent = p.link == nil && slices.Contains(w.queue, p); unsent {
			w.bytes -= len(p.Body) - entryHeadSize
			p.Body, p.recorded = slices.Clone(p.Body[:entryHeadSize]), false
			signal(w.room)
		}
	})
	if unsent {
		w.record(p)
	}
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
				p.done <- err
			}
			w.queue, w.ended = nil, err
			signal(w.room)
		})
	}
}

func (w *writer) sendOn(link *exchange.Link) error {
	for {
		p, seen, idle := w.next(link)
		switch {
		case idle:
			return nil
		case p == nil:
			select {
			case <-w.wake:
				continue
			case <-link.Context.Done():
				return exchange.ErrDisconnected
			}
		}
		view, err := w.log.writableView(link.Context, link, seen)
		if err == nil {
			err = w.log.checkAccess(link.Context, link)
		}
		if err == nil {
			if p.frame == nil {
				if w.log.foundEmpty.Load() {
					markFoundEmpty(p.Body)
				}
				f := &frame.Brep{Type: frame.TypeAppend, ID: w.nextID()}
				p.frame = sealInto(f, w.log.parts.Identity, view, logs.Header{Log: w.log.id}, p.Body)
			}
			err = link.Send(link.Context, p.frame, func(r *logs.Reply) { w.settle(p, &r.Roster, refusal(r)) })
		}
		switch {
		case link.Context.Err() != nil || errors.Is(err, exchange.ErrDisconnected):
			return exchange.ErrDisconnected
		case errors.Is(err, client.ErrClosed):
			return err
		case errors.Is(err, client.ErrTooLarge):
			w.settle(p, nil, err)
		case err != nil:
			for _, p := range w.recorded() { // the later ones would follow a gap
				w.settle(p, nil, err)
			}
		}
	}
}

// nextID returns the ID for a frame. A writer's IDs count up from a random start, which lets a relay check
// for repeats in one place of its index.
func (w *writer) nextID() [16]byte {
	binary.BigEndian.PutUint64(w.lastID[8:], binary.BigEndian.Uint64(w.lastID[8:])+1)
	return w.lastID
}

// next returns the next entry to send on link, or nil if there is none yet. If idle is true, the goroutine
// must end.
func (w *writer) next(link *exchange.Link) (p *pending, seen *[16]byte, idle bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.IndexFunc(w.queue, func(p *pending) bool { return p.link != link })
	if i < 0 || !w.queue[i].recorded {
		w.running = len(w.queue) > 0
		return nil, nil, !w.running
	}
	w.queue[i].link = link
	seen, w.seen = w.seen, nil
	return w.queue[i], seen, false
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
		// An entry of an earlier client that has not reached the relay is left for the next one.
		if !p.inherited || roster != nil || errors.Is(err, client.ErrTooLarge) || errors.Is(err, client.ErrRemoved) {
			w.log.parts.Appends.Erase(p.Number)
		}
		signal(w.room)
		if err != nil {
			w.number = 0
		} else {
			w.log.foundEmpty.Store(false)
		}
		p.done <- err
	})
}

// signal wakes the reader of a channel with a capacity of one, without blocking.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
