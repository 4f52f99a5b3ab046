package outbox

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// Restore loads the messages in a store's journal, and records later ones there. It must be called
// before any other method, if at all.
func (o *Outbox) Restore(ctx context.Context, s *store.Store) error {
	journal, entries, err := s.OpenJournal(ctx)
	if err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.journal = journal
	for _, e := range entries {
		o.append(&Message{
			To: e.To, Frame: e.Frame, Made: e.Made, Until: Status(e.Until),
			settled: make(chan struct{}), number: e.Number, ready: true,
		})
	}
	return nil
}

// CloseJournal waits for the journal's background work. It is called after Close.
func (o *Outbox) CloseJournal() {
	if o.journal != nil {
		o.journal.Close()
	}
}

// record writes a message to the journal. It gives up store.Timeout after Close.
func (o *Outbox) record(ctx context.Context, m *Message) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(o.life, func() {
		t := time.AfterFunc(store.Timeout, func() { cancel(context.Cause(o.life)) })
		<-ctx.Done()
		t.Stop()
	})
	defer stop()
	err := o.journal.Put(ctx, &store.Entry{Number: m.number, To: m.To, Made: m.Made, Until: uint8(m.Until), Frame: m.Frame})
	if closed := context.Cause(o.life); err != nil && closed != nil && context.Cause(ctx) == closed {
		return closed
	}
	return err
}

// recorded lets a message be sent, or removes it if recording failed.
func (o *Outbox) recorded(m *Message, err error) {
	o.update(func() {
		m.ready = true
		if e := o.byID[m.Frame.ID]; e != nil && err != nil {
			m.reported = true // Enqueue returns the error
			o.remove(e)
			o.lanes.withdraw(m)
		}
		o.signal()
	})
}
