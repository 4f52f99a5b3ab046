package sendq

import (
	"errors"
	"os"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/transport"
)

// An Owner is told what happens while its queue is written. No lock of the queue is held.
type Owner interface {
	// WriteFailed reports an error of the connection, unless the queue had been stopped. timedOut
	// means that the peer accepted nothing for Config.WriteTimeout.
	WriteFailed(err error, timedOut bool)

	// AwaitingAcks reports that the window holds messages. It is not called again until
	// [Queue.CopyUnacked] has found the window empty.
	AwaitingAcks()
}

type writeState uint8

const (
	idle      writeState = iota
	scheduled            // somebody has been told to flush
	active               // a goroutine is writing
)

// minAnnouncedBytes is the size of the smallest message for which Options.Announce is called.
const minAnnouncedBytes = 64 << 10

// minStampedWait is how long a message must have waited for Options.Stamp to be called. It spares
// those that only pass through the inbox, as all do in a cluster.
const minStampedWait = time.Second

// A writer moves a queue's slots to its connection. It runs on one goroutine at a time.
type writer struct {
	queue   *Queue
	conn    transport.Conn
	owner   Owner
	timeout time.Duration
}

// flush writes what the connection accepts without blocking, and leaves the rest to a goroutine.
func (w *writer) flush() {
	if !w.activate() {
		return
	}
	_, canTry := w.conn.(transport.TryWriter)
	const maxRounds = 4 // others may keep pushing, and the caller has its own work
	fair, ok := w.nextTurn()
	for round := 0; ok && canTry && round < maxRounds; round++ {
		complete, err := w.writeTurn(fair, false)
		if err != nil {
			w.abort(err, false)
			return
		}
		if !complete {
			break
		}
		fair, ok = w.nextTurn()
	}
	if ok {
		go w.drain(fair)
	}
}

// drain completes the current turn, and writes until the queue is empty.
func (w *writer) drain(fair *fairQueue) {
	for more := true; more; {
		_ = w.conn.SetWriteDeadline(deadline.ForWrite(w.conn, w.timeout))
		if w.queue.Status().Stopped { // checked second, since Halt sets the deadline after stopping
			w.abort(nil, false)
			return
		}
		complete, err := w.writeTurn(fair, true)
		if err != nil {
			w.abort(err, errors.Is(err, os.ErrDeadlineExceeded))
			return
		}
		if complete {
			fair, more = w.nextTurn()
		}
	}
}

// activate makes the caller the writing goroutine, if one is needed.
func (w *writer) activate() bool {
	q := w.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tally.post(q.config.Ledger)
	if q.state != scheduled {
		return false
	}
	q.state = active
	q.crowded.Store(false)
	return true
}

// abort stops writing although work is left.
func (w *writer) abort(err error, timedOut bool) {
	q := w.queue
	q.mu.Lock()
	q.setIdle()
	stopped := q.stopped
	q.mu.Unlock()
	if !stopped {
		w.owner.WriteFailed(err, timedOut)
	}
}

// nextTurn selects what to write next: the turn of the returned fair queue or, if that is nil, slots.
// If there is nothing, or the queue is stopped, it makes the queue idle and returns false.
func (w *writer) nextTurn() (fair *fairQueue, ok bool) {
	q := w.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.stopped:
		q.gaps = nil
	case q.fair.writing(): // an earlier write was aborted
		return q.fair, true
	case q.writing != nil && q.written < q.turnEnd: // likewise
		return nil, true
	case !q.fairIsNext && w.beginSlotTurn():
		q.fairIsNext = q.fair != nil // so a new fair queue never overtakes the reply that ends a handshake
		return nil, true
	case q.fair != nil:
		q.fairIsNext = false
		q.fair.beginTurn()
		return q.fair, true
	}
	q.setIdle()
	return nil, false
}

// beginSlotTurn selects the slots to write next, and reports whether there are any. The caller holds
// the lock.
func (w *writer) beginSlotTurn() bool {
	q := w.queue
	if q.writing == nil && !w.nextBatch() {
		return false
	}
	room := soleTurnBytes
	if q.shortTurns {
		room = turnBytes
	}
	slots, end := q.writing.slots, q.written
	for ; end < len(slots) && (room > 0 || slots[end-1].announces); end++ {
		room -= int(slots[end].size)
	}
	q.turnEnd = end
	return true
}

// nextBatch takes as many pending slots as the window allows, and reports whether there are any. The
// caller holds the lock.
func (w *writer) nextBatch() bool {
	q := w.queue
	if q.pending != nil && q.pending.removed > 0 {
		q.compact()
	}
	q.forgetReportedGaps()
	switch {
	case q.pending == nil:
		return false
	case q.window.hasRoomFor(len(q.pending.slots), len(q.pending.buf)+q.usage.pooled):
		q.writing, q.pending = q.pending, nil
	default:
		if q.writing = q.window.takeFitting(q.pending); q.writing == nil {
			return false
		}
		q.compact()
	}
	if q.stamp != nil {
		w.stampWaiting()
	}
	if q.announce != nil {
		w.announceLarge()
	}
	q.written = 0
	q.writing.index()
	q.chargeBuffers()
	return true
}

// stampWaiting inserts a stamp before each message that has waited, in the batch that is about to be
// written. The caller holds the lock.
func (w *writer) stampWaiting() {
	q, old := w.queue, w.queue.writing
	latest := time.Since(q.config.Start) - minStampedWait
	hasWaited := func(s *slot) bool { return s.class == direct && !s.ephemeral && s.received <= latest }
	first := 0
	for first < len(old.slots) && !hasWaited(&old.slots[first]) {
		first++
	}
	if first == len(old.slots) {
		return
	}
	old.index()
	b := newBatch()
	origin := Redate(q.config.Start)
	for i := range old.slots {
		s := &old.slots[i]
		if hasWaited(s) {
			start := len(b.buf)
			b.buf = q.stamp(b.buf, origin.Add(s.received))
			added := b.newSlot(stamp, transport.Binary)
			added.size, added.announces = int32(len(b.buf)-start), true
			q.usage.add(added, 1)
		}
		if b.slots = append(b.slots, *s); s.shared == nil {
			b.buf = append(b.buf, old.data[i]...)
		}
	}
	q.writing = b
	old.free()
}

// announceLarge inserts an announcement before the first large message of the batch that is about
// to be written. What precedes that message, such as the confirmation of the login, stays ahead
// of it. If the fair queue may come between them, each large message is announced by itself. The
// caller holds the lock.
func (w *writer) announceLarge() {
	q, b := w.queue, w.queue.writing
	for i := 0; i < len(b.slots); i++ {
		if b.slots[i].size < minAnnouncedBytes {
			continue
		}
		end, size := len(b.slots), 0
		if q.shortTurns {
			end = i + 1
		}
		for j := i; j < end; j++ {
			size += int(b.slots[j].size)
		}
		data := q.announce(size)
		b.slots = slices.Insert(b.slots, i, slot{
			class: control, kind: transport.Binary, shared: ownBuffer(data), size: int32(len(data)), announces: true,
		})
		q.added(&b.slots[i])
		i = end // the last slot that was announced
	}
}

// writeTurn writes what nextTurn has selected. It makes one write for each run of messages of one kind,
// until a write is short.
func (w *writer) writeTurn(fair *fairQueue, wait bool) (complete bool, err error) {
	q := w.queue
	if fair != nil {
		kind, data := fair.unwritten()
		n, err := w.write(kind, data, wait)
		q.advanceFair(n)
		return err == nil && n == len(data), err
	}
	for q.written < q.turnEnd {
		slots, start := q.writing.slots, q.written
		kind, end := slots[start].kind, start+1
		var n int
		if s := &slots[start]; s.prefixed {
			n, err = w.conn.(netconn.PrefixWriter).WritePrefixed(s.shared.data, s.shared.page.body, wait)
		} else {
			for end < q.turnEnd && slots[end].kind == kind && !slots[end].prefixed {
				end++
			}
			n, err = w.write(kind, q.writing.data[start:end], wait)
		}
		if w.advance(n) {
			w.owner.AwaitingAcks()
		}
		if err != nil || n < end-start {
			return false, err
		}
	}
	return true, nil
}

func (w *writer) write(kind transport.Kind, msgs [][]byte, wait bool) (int, error) {
	if wait {
		return w.conn.Write(kind, msgs)
	}
	return w.conn.(transport.TryWriter).TryWrite(kind, msgs)
}

// advance accounts for n written messages. It reports whether Owner.AwaitingAcks is due.
func (w *writer) advance(n int) (awaitingAcks bool) {
	q := w.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	b, delivered := q.writing, 0
	for i := q.written; i < q.written+n; i++ {
		s := &b.slots[i]
		q.usage.add(s, -1)
		if q.window.requiresAck(s) && !s.acked {
			q.window.add(b, s)
			continue
		}
		if s.shared != nil {
			b.data[i] = nil // it must not stay in memory until the batch ends
		}
		delivered += q.finish(s)
	}
	q.config.Ledger.Move(ledger.Queued, ledger.Delivered, delivered)
	q.window.unblock() // messages that were acknowledged during the write took no room
	if q.written += n; q.written == len(b.slots) {
		q.window.keep(b)
		q.writing = nil
	}
	q.chargeBuffers()
	q.wakeWaiters()
	awaitingAcks = q.window.messages > 0 && !q.window.watched
	q.window.watched = q.window.watched || awaitingAcks
	return awaitingAcks
}
