package outbox

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// Restore loads the messages in a store's journal, and records later ones there. If it is called,
// it must be called before any other method.
func (o *Outbox) Restore(ctx context.Context, s *store.Store) error {
	journal, entries, err := s.OpenJournal(ctx)
	if err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.journal = journal
	for _, e := range entries {
		m := &Message{To: e.To, Frame: e.Frame, Made: e.Made, Deadline: e.Deadline, Until: Status(e.Until)}
		m.outcome = newOutcome()
		m.progress = progress{number: e.Number, ready: true, transmissions: 1}
		o.restore(m)
	}
	return nil
}

// restore appends a message from the journal. If two messages have the same ID, the first is kept, unless it has expired
// or the second is its resealed copy.
func (o *Outbox) restore(m *Message) {
	if first := o.find(m.Frame.ID); first != nil {
		if end, _ := first.end(); end.After(time.Now()) && !m.isResealed() {
			o.erase(m)
			return
		}
		o.remove(first)
	}
	o.append(m)
}

func (o *Outbox) belongsInJournal(m *Message) bool {
	return o.journal != nil && m.isLetter() && !m.MemoryOnly && len(m.Frame.Payload) <= store.MaxPayload
}

// EnqueueBatch writes messages to the journal together, and then adds each like Enqueue. It returns how many it has added.
func (o *Outbox) EnqueueBatch(ctx context.Context, batch []*Message) (added int, err error) {
	var journaled []*Message
	for _, m := range batch {
		m.ready = true
		if o.belongsInJournal(m) {
			m.number = o.journal.Next()
			journaled = append(journaled, m)
		}
	}
	err = context.Cause(o.life)
	if err == nil && len(journaled) > 0 {
		err = o.record(ctx, journaled...)
	}
	for err == nil && added < len(batch) {
		err = o.Enqueue(ctx, batch[added])
		if err == nil {
			added++
		}
	}
	o.abandon(batch[added:])
	return added, err
}

// Persist writes a Transient message to the journal after all, unless it has left the Outbox.
func (o *Outbox) Persist(m *Message) error {
	if _, isPending := o.Recipient(m.Frame.ID); !isPending || o.journal == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), store.Timeout)
	defer cancel()
	entry := &store.Entry{Number: o.journal.Next(), To: m.To, Made: m.Made, Until: uint8(m.Until), Frame: m.Frame}
	err := o.journal.Put(ctx, entry)

	o.mu.Lock()
	defer o.mu.Unlock()
	m.number = entry.Number
	if m.stage == absent {
		o.erase(m)
	}
	return err
}

// abandon erases messages that may be in the journal, but were never added.
func (o *Outbox) abandon(messages []*Message) {
	var numbers []uint64
	for _, m := range messages {
		if m.number != 0 {
			numbers = append(numbers, m.number)
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(numbers) > 0 && o.life.Err() == nil {
		o.journal.Erase(numbers...)
	}
}

// erase removes a message from the journal, if it is there.
func (o *Outbox) erase(m *Message) {
	switch {
	case m.number == 0:
	case m.isUnwritten():
		m.dropWrite()
	case m.mayRepeat():
		o.journal.EraseSoon(m.number)
	default:
		m.erased = o.journal.Erase(m.number)
	}
}

// awaitErasure waits until a message that has failed is no longer in the journal. Otherwise the next client would
// send the message after a crash, although its caller was told that it had failed. The caller must not hold the lock.
func (o *Outbox) awaitErasure(ctx context.Context, m *Message) {
	if m.late != nil {
		_ = m.late.wait(ctx)
	}
	o.mu.Lock()
	erased := m.erased
	o.mu.Unlock()
	if erased == nil {
		return
	}
	select {
	case <-erased:
	case <-ctx.Done():
	}
}

// CloseJournal waits for the journal's background work. It is called after Close.
func (o *Outbox) CloseJournal() {
	if o.journal != nil {
		o.writers.Wait()
		o.journal.Close()
	}
}

// record writes messages to the journal. The next client must not send them without the earlier letters to their
// recipients, so record also writes the earlier letters that were sent without being written.
func (o *Outbox) record(ctx context.Context, messages ...*Message) error {
	earlier := o.writeEarlier(messages)
	if err := o.put(ctx, messages...); err != nil {
		return err
	}
	for _, w := range earlier {
		select {
		case <-w.done: // a failure goes to that letter's caller
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// put writes messages as one record. After Close, it waits for at most store.Timeout.
func (o *Outbox) put(ctx context.Context, messages ...*Message) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(o.life, func() {
		t := time.AfterFunc(store.Timeout, func() { cancel(context.Cause(o.life)) })
		<-ctx.Done()
		t.Stop()
	})
	defer stop()
	entries := make([]*store.Entry, len(messages))
	for i, m := range messages {
		entries[i] = m.entry()
	}
	err := o.journal.Put(ctx, entries...)
	if closed := context.Cause(o.life); err != nil && closed != nil && context.Cause(ctx) == closed {
		return closed
	}
	return err
}

func (m *Message) entry() *store.Entry {
	return &store.Entry{Number: m.number, To: m.To, Made: m.Made, Deadline: m.Deadline, Until: uint8(m.Until), Frame: m.Frame}
}

// recorded lets a message be sent, or removes it if recording failed.
func (o *Outbox) recorded(m *Message, err error) {
	o.update(func() {
		m.ready = true
		m.changed.Fire()
		if m.stage != absent && err != nil {
			m.reported = true // Enqueue returns the error
			o.remove(m)
		}
		o.signal()
	})
}
