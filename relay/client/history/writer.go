package history

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

const (
	maxBody = 4 << 20 // a relay's own limit is checked when the frame is sent

	// A writer has at most this many unconfirmed entries, and bytes in them.
	windowEntries = 256
	windowBytes   = 8 << 20
)

// A writer numbers a log's entries, and sends them until the relay has replied. It has a goroutine only
// while there are any.
type writer struct {
	log  *Log
	wake chan struct{}

	mu        sync.Mutex
	waiting   []*pending // not yet sealed; each has a caller that waits for it
	sent      []*pending // sealed and unconfirmed, in order
	sentBytes int
	running   bool
	run       [8]byte
	number    uint32    // the last one used; zero means that the next entry starts a run
	seen      *[16]byte // the roster that the latest reply has named, until it has been compared
}

type pending struct {
	body []byte
	made time.Time
	done chan error

	// These belong to the writer's goroutine.
	frame *frame.Brep
	link  *exchange.Link // on which it was last sent
}

func (w *writer) append(ctx context.Context, items [][]byte) error {
	size := entryHeadSize
	for _, item := range items {
		if size += 4 + len(item); size > maxBody {
			return fmt.Errorf("%w: the items of an entry must have less than 4 MiB together", client.ErrTooLarge)
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	p := &pending{body: make([]byte, entryHeadSize, size), made: time.Now(), done: make(chan error, 1)}
	for _, item := range items {
		p.body = appendField(p.body, item)
	}
	w.update(func() {
		w.waiting = append(w.waiting, p)
		if !w.running {
			w.running = true
			go w.send()
		}
	})
	select {
	case err := <-p.done:
		return err
	case <-ctx.Done():
		// An entry that has a number stays, or readers would see a gap.
		w.update(func() { w.waiting = slices.DeleteFunc(w.waiting, func(q *pending) bool { return q == p }) })
		return ctx.Err()
	}
}

// update calls f under the lock, and wakes the goroutine.
func (w *writer) update(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	signal(w.wake)
}

// send runs until no entry is left. An error that is not about one entry fails them all.
func (w *writer) send() {
	if err := w.log.parts.Links.Retry(context.Background(), w.sendOn); err != nil {
		w.update(func() {
			for _, p := range slices.Concat(w.sent, w.waiting) {
				p.done <- err
			}
			w.sent, w.waiting, w.sentBytes, w.number, w.running = nil, nil, 0, 0, false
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
		view, err := w.log.view(link.Context, link, seen)
		if err == nil {
			if p.link = link; p.frame == nil {
				p.frame = seal(w.log.parts.Identity, view, frame.TypeAppend, logs.Header{Log: w.log.id}, p.body)
			}
			err = link.Send(link.Context, p.frame, func(r *logs.Reply) { w.settle(p, &r.Roster, refusal(r)) })
		}
		switch {
		case link.Context.Err() != nil:
			return exchange.ErrDisconnected
		case err != nil && p.link == link && len(p.frame.Payload) > link.MaxPayload:
			w.settle(p, nil, err)
		case err != nil:
			return err
		}
	}
}

// next returns the next entry to send on link, or nil if there is none or the window is full. If idle is
// true, the goroutine must end.
func (w *writer) next(link *exchange.Link) (p *pending, seen *[16]byte, idle bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case len(w.sent) > 0 && w.sent[len(w.sent)-1].link != link:
		p = w.sent[slices.IndexFunc(w.sent, func(p *pending) bool { return p.link != link })]
	case len(w.waiting) == 0:
		w.running = len(w.sent) > 0
		return nil, nil, !w.running
	case len(w.sent) >= windowEntries || w.sentBytes >= windowBytes:
		return nil, nil, false
	default:
		p, w.waiting[0], w.waiting = w.waiting[0], nil, w.waiting[1:]
		if w.number == 0 || w.number == math.MaxUint32 {
			rand.Read(w.run[:])
			w.number = 0
		}
		w.number++
		(&entryHead{w.run, w.number, p.made, w.log.foundEmpty.Load() && w.number == 1}).put(p.body)
		w.sent, w.sentBytes = append(w.sent, p), w.sentBytes+len(p.body)
	}
	seen, w.seen = w.seen, nil
	return p, seen, false
}

// settle ends an entry, unless it has already failed.
func (w *writer) settle(p *pending, roster *[16]byte, err error) {
	w.update(func() {
		i := slices.Index(w.sent, p)
		if i < 0 {
			return
		}
		w.sent, w.sentBytes, w.seen = slices.Delete(w.sent, i, i+1), w.sentBytes-len(p.body), roster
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
