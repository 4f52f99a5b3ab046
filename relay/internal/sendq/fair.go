package sendq

import (
	"hash/maphash"
	"sync"

	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/sotto-relay/sotto/transport"
)

const (
	// turnBytes is how much is written for one sender of the fair queue before the next, and for
	// the fair queue or the slots before the other. A message is never split.
	turnBytes = 64 << 10

	// soleTurnBytes applies to the slots of a queue that has never had a fair queue.
	soleTurnBytes = 1 << 20

	// tightFairBytes limits a fair queue while over three quarters of the budget are in use. The
	// rest is left to messages that cannot be dropped.
	tightFairBytes = 256 << 10
)

// A fairQueue holds a connection's messages for endpoints. They bypass the slots and the window,
// and are dropped if there is no room. It exists only while it holds any.
type fairQueue struct {
	waiting lanes
	memory  int // memory is what the waiting packets and the unwritten part of the turn take.

	// The packets that are being written, which are of one kind, and their bytes. Only the writer
	// changes them.
	turn    []*packet
	data    [][]byte
	written int
}

var (
	fairPool   = sync.Pool{New: func() any { return new(fairQueue) }}
	senderSeed = maphash.MakeSeed()
)

func (f *fairQueue) writing() bool { return f != nil && len(f.turn) > 0 }

func (f *fairQueue) held() int {
	if f == nil {
		return 0
	}
	return f.memory
}

// beginTurn selects the packets to write next. Some must be waiting.
func (f *fairQueue) beginTurn() {
	kind := f.waiting.current.oldest.kind
	for size := 0; size < turnBytes && !f.waiting.empty() && f.waiting.current.oldest.kind == kind; {
		p := f.waiting.pop()
		f.turn, f.data = append(f.turn, p), append(f.data, p.data)
		size += len(p.data)
	}
}

// unwritten returns the rest of the turn.
func (f *fairQueue) unwritten() (transport.Kind, [][]byte) {
	return f.turn[f.written].kind, f.data[f.written:]
}

// advance frees the next n packets of the turn, and returns how many of them the ledger counts.
func (f *fairQueue) advance(n int) (counted int) {
	for _, p := range f.turn[f.written:][:n] {
		counted += f.free(p)
	}
	if f.written += n; f.written == len(f.turn) {
		clear(f.turn)
		clear(f.data)
		f.turn, f.data, f.written = f.turn[:0], f.data[:0], 0
	}
	return counted
}

// free returns 1 if the ledger counts p, and otherwise 0.
func (f *fairQueue) free(p *packet) (counted int) {
	if p.counted {
		counted = 1
	}
	f.memory -= p.memory()
	p.free()
	return counted
}

// ExpectFair makes the queue write in short turns from now on, so that the first PushFair does not
// wait long either.
func (q *Queue) ExpectFair() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.shortTurns = true
}

// PushFair queues a message for an endpoint. If there is no room, it drops the newest messages of
// the sender that has the most queued; if that is m, the result is Full. It reports whether anything
// was dropped, and updates the ledger unless m is refused for another reason.
//
// A message without a sender is the relay's own. It is not counted, and uses the share of m.To.
func (q *Queue) PushFair(m *msg.Message) (r Result, dropped bool) {
	p := newPacket(len(m.Data))
	kind, data, err := q.config.Encoder.Render(p.data, q.form, m)
	if err != nil {
		p.free()
		return Unfit, false
	}
	p.kind, p.data, p.counted = kind, data, m.From != msg.Address{}
	sender := m.From
	if !p.counted {
		sender = m.To
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.stopped || q.controlOnly:
		r = Stopped
	case q.unproven:
		r = NoCredit
	case q.maxMessage > 0 && len(data) > q.maxMessage:
		r = Unfit
	default:
		return q.addPacket(maphash.String(senderSeed, sender.Name), p)
	}
	p.free()
	return r, false
}

func (q *Queue) addPacket(sender uint64, p *packet) (r Result, dropped bool) {
	if q.fair == nil {
		q.fair, q.shortTurns = fairPool.Get().(*fairQueue), true
	}
	f, counts := q.fair, q.config.Ledger
	defer q.chargeBuffers()
	if p.counted {
		counts.Move(ledger.New, ledger.Queued, 1)
	}
	f.memory += p.memory()
	for limit := q.fairLimit(); f.memory > limit && !f.waiting.empty(); dropped = true {
		victim := f.waiting.evict(sender, p)
		if victim == nil {
			counts.Move(ledger.Queued, ledger.DroppedSlow, f.free(p))
			return Full, true
		}
		counts.Move(ledger.Queued, ledger.DroppedSlow, f.free(victim))
	}
	f.waiting.push(sender, p)
	if q.state != idle {
		return Pushed, dropped
	}
	q.state = scheduled
	return NeedsFlush, dropped
}

func (q *Queue) fairLimit() int {
	if b := q.charge.budget; b != nil && b.Used() > b.Limit()-b.Limit()/4 {
		return min(q.config.FairBytes, tightFairBytes)
	}
	return q.config.FairBytes
}

// advanceFair accounts for n written packets.
func (q *Queue) advanceFair(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.config.Ledger.Move(ledger.Queued, ledger.Delivered, q.fair.advance(n))
	if q.fair.memory == 0 {
		fairPool.Put(q.fair)
		q.fair = nil
	}
	q.chargeBuffers()
}

// dropFair empties the fair queue. The caller holds the lock, and the writer is not active.
func (q *Queue) dropFair() {
	f := q.fair
	if f == nil {
		return
	}
	counted := f.advance(len(f.turn) - f.written)
	for !f.waiting.empty() {
		counted += f.free(f.waiting.pop())
	}
	q.config.Ledger.Move(ledger.Queued, ledger.DroppedGone, counted)
	q.fair, q.fairIsNext = nil, false
}
