package outbox

import (
	"cmp"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
)

// The relay deletes a letter only after its sender has heard that it was read or discarded. Until then, it would drop a repeat
// as a duplicate, and no second answer would come. So the Outbox remembers these outcomes for a while, and answers
// repeats itself.
const (
	outcomeTime = 2 * time.Minute
	maxOutcomes = 4096
)

type letterID struct {
	to crypto.PublicKey
	id [16]byte
}

// NoteDiscarded records that a recipient has discarded a letter. Repeats of the letter then fail with err.
func (o *Outbox) NoteDiscarded(to crypto.PublicKey, id [16]byte, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.noteOutcome(letterID{to, id}, err)
}

// NoteRead records a proven read receipt for a letter that an earlier client has sent.
func (o *Outbox) NoteRead(to crypto.PublicKey, id [16]byte) {
	o.update(func() {
		o.noteOutcome(letterID{to, id}, nil)
		if m := o.find(id); m != nil && m.To == to { // A repeat has been added while the receipt was verified.
			o.confirm(m, Read)
		}
	})
}

// noteOutcome records that a letter was discarded, or with a nil error that it was read.
func (o *Outbox) noteOutcome(id letterID, err error) {
	o.outcomes.Put(id, err, time.Now().Add(outcomeTime))
}

// join handles a Keyed message that may repeat an earlier message with the same ID. The repeat waits until the first message
// has the receipt that the repeat's caller wants. It then ends with that receipt, and is never sent. If there is no first
// message, or it leaves the Outbox too early, handled is false, and the repeat is added like any other message.
func (o *Outbox) join(a *admission) (blocked *obstacle, handled bool) {
	m := a.m
	if err, ok := o.outcomes.Get(letterID{m.To, m.Frame.ID}, time.Now()); ok {
		if err == nil {
			m.best = Read
		}
		o.answer(m, err)
		return nil, true
	}
	first := cmp.Or(o.find(m.Frame.ID), a.joins)
	if first == nil {
		return nil, false
	}
	a.joins = first
	isPending := first.stage != absent

	// A call that is waiting for the first message can still withdraw that message.
	willBeSent := isPending && first.ready && !first.isAwaited() && !first.isLate(time.Now())
	hasArrived := o.hasReached(first, m.Until) && (isPending || first.isFinal())
	switch {
	case hasArrived, willBeSent && !m.Awaited:
		m.status = first.best
		close(m.settled)
		o.erase(m)
		return nil, true
	case isPending:
		return &obstacle{changed: first.changed.Next()}, true
	// The repeat was sealed before the recipient rejected the first message, so it would be rejected too.
	case first.rejection != nil:
		o.answer(m, first.rejection)
		return nil, true
	}
	a.joins = nil
	return nil, false
}

// answer gives a result to a message that is never added.
func (o *Outbox) answer(m *Message, err error) {
	// The message passes through the queue, so that Flush reports its failure.
	o.cfg.Queue.Add(m.item, drain.Kind{Awaited: m.Awaited})
	o.cfg.Queue.Done(m.item, err)
	o.report(m, err)
	o.erase(m)
}
