package outbox

import (
	"container/list"
	"context"
	"time"

	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// If a letter's caller waits for Stored from a durable relay, the letter is sent before it is written to the journal. Usually
// the receipt arrives quickly, and the letter is never written. It is written after all in these cases: writeDelay has
// passed; a receipt has arrived that does not make the letter safe; the connection or the Outbox ends; or a later letter to
// the same recipient is written. The letter has its journal number from the start, so it keeps its place in the order.
//
// Unless the letter is safe, its caller is told of a success, or of the end of the Outbox, only after the write.

// writeDelay is how long a letter waits for Stored before it is written to the journal.
const writeDelay = 100 * time.Millisecond

// A lateWrite is the write of a letter that is sent before it is in the journal. It is guarded by Outbox.mu.
type lateWrite struct {
	timer *time.Timer
	// element is the letter's element in lane.unwritten. It is nil once the write has ended or is no longer needed.
	element   *list.Element
	isRunning bool
	// isErased is set if the letter has ended, so that its record must not stay in the journal.
	isErased bool

	// done is closed once err is set, or the write is no longer needed.
	done chan struct{}
	err  error
}

// wait returns the error of the write, or that of ctx. It does not require the lock.
func (w *lateWrite) wait(ctx context.Context) error {
	if err := chans.Await(ctx, w.done); err != nil {
		return err
	}
	return w.err
}

// isUnwritten reports whether m has a late write that has not finished.
func (m *Message) isUnwritten() bool { return m.late != nil && m.late.element != nil }

// maySendFirst reports whether a new letter need not wait for the journal.
func (o *Outbox) maySendFirst(m *Message) bool {
	return o.isConnected && o.durable && m.Awaited && m.Until <= Stored && !m.isResealed()
}

// postponeWrite lets a letter that is in its lane be sent, and schedules its write.
func (o *Outbox) postponeWrite(m *Message) {
	m.ready = true
	m.late = &lateWrite{element: m.lane.unwritten.PushBack(m), done: make(chan struct{})}
	m.late.timer = time.AfterFunc(writeDelay, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.startWrites(m.late.element)
	})
}

// startWrites begins to write a lane's unwritten letters up to last, which may be nil. Each letter gets its own
// record, since in a shared record all letters would have the first letter's place in the journal. The writes are
// concurrent, so that they can share a sync.
func (o *Outbox) startWrites(last *list.Element) {
	for e := last; e != nil; e = e.Prev() {
		m := e.Value.(*Message)
		if m.late.isRunning { // then all earlier writes are running too
			return
		}
		m.late.isRunning = true
		m.late.timer.Stop()
		o.writers.Go(func() { o.writeLate(m) })
	}
}

func (o *Outbox) startAllWrites() {
	for _, l := range o.lanes {
		o.startWrites(l.unwritten.Back())
	}
}

// writeLate writes m to the journal, and runs without the lock. If the Store fails, the letter fails too, as it would
// have if it had been written before it was sent.
func (o *Outbox) writeLate(m *Message) {
	ctx, cancel := context.WithTimeout(context.Background(), store.Timeout)
	defer cancel()
	err := o.journal.Put(ctx, m.entry())
	o.update(func() {
		w := m.late
		w.isRunning = false
		w.err = err
		m.leaveUnwritten()
		close(w.done)
		switch {
		case w.isErased:
			o.erase(m)
		case m.stage == absent: // Close has left the letter to the next client
		case err != nil:
			o.fail(m, err)
		case o.hasReached(m, m.Until):
			o.report(m, nil)
		}
		m.changed.Fire()
		o.room.Fire() // now that m has its result, it can be released to make room
	})
}

func (m *Message) leaveUnwritten() {
	if m.late.element != nil {
		m.lane.unwritten.Remove(m.late.element)
		m.late.element = nil
	}
}

// dropWrite is called when an unwritten letter ends. If the write has already begun, the record is erased only after
// the write has finished, so that the erasure cannot overtake the write.
func (m *Message) dropWrite() {
	m.leaveUnwritten()
	m.late.isErased = true
	if !m.late.isRunning {
		m.late.timer.Stop()
		close(m.late.done)
	}
}

// writeEarlier begins to write the unwritten letters to the recipients of messages, and returns those writes. It takes the lock.
func (o *Outbox) writeEarlier(messages []*Message) (writes []*lateWrite) {
	o.mu.Lock()
	defer o.mu.Unlock()
	seen := make(map[*lane]bool)
	for _, m := range messages {
		l := o.lanes[laneKey{to: m.To, class: letters}]
		if l == nil || l.unwritten.Len() == 0 || seen[l] {
			continue
		}
		seen[l] = true
		o.startWrites(l.unwritten.Back())
		for e := l.unwritten.Front(); e != nil; e = e.Next() {
			writes = append(writes, e.Value.(*Message).late)
		}
	}
	return writes
}

// awaitWriteIfClosed returns err, the result of a call about m. m may be nil. If err is the error of Close, it
// promises the caller that the next client will send the letter. awaitWriteIfClosed therefore first waits for the
// letter's late write, and returns the write's error if it fails. The caller must not hold the lock.
func (o *Outbox) awaitWriteIfClosed(ctx context.Context, m *Message, err error) error {
	if err == nil || err != context.Cause(o.life) || m == nil || m.late == nil {
		return err
	}
	if writeErr := m.late.wait(ctx); writeErr != nil {
		return writeErr
	}
	return err
}

// Disconnect is called when the connection has ended. Until Rewind, letters are written before they are sent.
func (o *Outbox) Disconnect() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.isConnected = false
	o.startAllWrites()
	for _, l := range o.lanes {
		l.changed.Fire() // offline, no letter waits for its lane's first receipt
	}
}
