package client

import (
	"sync"

	"github.com/sotto-relay/sotto/crypto"
)

// outgoing is what the receiver has said about a file that is sent.
type outgoing struct {
	changed     chan struct{} // with room for one
	reconnected chan struct{} // likewise

	mu        sync.Mutex
	accepted  bool
	cancelled bool
	have      int64 // index of the latest part that it has; -1: none
	most      int64 // the highest that have was
	back      bool  // it misses what was sent after that
	returns   int   // how often that was so without progress in between
}

// hear processes a control message from the receiver. A repeated or lower position means that
// the receiver has lost what followed: the offer in a restart, or parts in a power cut.
func (o *outgoing) hear(c *crypto.TransferControl) {
	o.mu.Lock()
	defer o.mu.Unlock()
	have := int64(c.Have)
	switch {
	case c.Op == crypto.TransferCancel:
		o.cancelled = true
	case c.Op == crypto.TransferAccept && !o.accepted:
		o.accepted = true
	case c.Op == crypto.TransferAccept:
		o.accepted, o.have, o.back = false, -1, true
		o.returns++
	case have > o.have:
		o.accepted, o.have = true, have
		if have > o.most {
			o.most, o.returns = have, 0
		}
	default:
		o.have, o.back = have, true
		o.returns++
	}
	signal(o.changed)
}

func (o *outgoing) isUnanswered() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.accepted
}

// expectReturn does not count one return, as it is our doing.
func (o *outgoing) expectReturn() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.returns--
}
