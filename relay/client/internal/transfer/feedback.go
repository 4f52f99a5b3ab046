package transfer

import (
	"sync"

	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
)

// maxRewinds is how often a receiver may go back without making progress in between.
const maxRewinds = 16

// feedback collects what the receiver has said about an outgoing file. It is safe for
// concurrent use.
type feedback struct {
	changed     chan struct{} // signalled by update
	reconnected chan struct{} // signalled when replies may have been lost

	mu        sync.Mutex
	accepted  bool
	cancelled bool
	reason    reason // reason says why the receiver cancelled.
	have      int64  // index of the latest part that the receiver has, or -1
	highest   int64  // the highest value of have so far
	rewind    bool   // the parts after have must be sent again
	rewinds   int    // rewinds counts the rewinds since the last progress.
}

func newFeedback() *feedback {
	return &feedback{have: -1, highest: -1, changed: make(chan struct{}, 1), reconnected: make(chan struct{}, 1)}
}

// update processes a control message from the receiver. A repeated or lower position means that
// the receiver has lost what followed: the offer in a restart, or parts in a power cut.
func (f *feedback) update(c *filepart.Control) {
	f.mu.Lock()
	defer f.mu.Unlock()
	have := int64(c.Have)
	switch {
	case c.Op == filepart.Cancel:
		f.cancelled = true
	case c.Op == filepart.Accept && !f.accepted:
		f.accepted = true
	case c.Op == filepart.Accept:
		f.accepted, f.have, f.rewind = false, -1, true
		f.rewinds++
	case have > f.have:
		f.accepted, f.have = true, have
		if have > f.highest {
			f.highest, f.rewinds = have, 0
		}
	default:
		f.have, f.rewind = have, true
		f.rewinds++
	}
	chans.Signal(f.changed)
}

// A position is the receiver's state in a transfer.
type position struct {
	have   int64 // index of the latest part that it has, or -1
	limit  int64 // index of the last part that may be sent
	rewind bool  // the parts after have must be sent again
}

// poll returns the receiver's position in a file whose final part is last, or why the transfer
// is over. It reports each rewind once.
func (f *feedback) poll(last int64) (position, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.cancelled && !f.accepted:
		return position{}, f.reason.explain(ErrRefused)
	case f.cancelled:
		return position{}, f.reason.explain(ErrCancelled)
	case f.rewinds > maxRewinds:
		return position{}, ErrStalled
	}
	f.have = min(f.have, last)
	p := position{have: f.have, rewind: f.rewind}
	if f.accepted {
		p.limit = min(f.have+Window, last)
	}
	f.rewind = false
	return p, nil
}

func (f *feedback) setReason(why reason) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reason = why
}

func (f *feedback) isAccepted() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.accepted
}

// expectRewind allows for one more rewind, which the sender itself is about to cause.
func (f *feedback) expectRewind() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rewinds--
}
