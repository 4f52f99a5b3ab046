package clustered

import (
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/standby"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A claim is the local side of a login.
type claim struct {
	session *Session
	address msg.Address
	id      uint64
	standby standby.Rank
	saving  atomic.Bool // a write of Session.unproven is due

	// The flags are only ever set, so it is harmless to apply an outdated list of logins. The exceptions are the
	// fields consumes and works of a standby session; see Claims.reconcile.
	mu       sync.Mutex
	decided  chan struct{} // closed when waiting ends; nil afterwards
	attached bool          // the local router has the session
	consumes bool
	replaced bool
	works    bool // the session is a worker that may get jobs
}

// decide ends the wait of a claim, or passes a change on to its session.
func (cl *claim) decide(consumes, replaced bool) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	switch {
	case !cl.attached || cl.replaced:
	case replaced:
		cl.session.Recipient.Evict()
	case consumes && !cl.consumes:
		cl.session.Recipient.Promote()
	}
	cl.consumes, cl.replaced = cl.consumes || consumes, cl.replaced || replaced
	cl.endWait()
}

// endWait closes decided, if anybody waits for it. The caller holds mu.
func (cl *claim) endWait() {
	if cl.decided != nil {
		close(cl.decided)
		cl.decided = nil
	}
}

func (cl *claim) attach(c *delivery.Claim, attach func() error) error {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.replaced {
		return delivery.Replaced()
	}
	c.Consumes = cl.consumes
	c.Works = cl.works
	err := attach()
	cl.attached = err == nil
	return err
}

// dependsOnOthers reports whether the claim may be affected when another login disappears.
func (cl *claim) dependsOnOthers() bool {
	if !cl.mu.TryLock() { // the bus must not wait for it
		return true
	}
	defer cl.mu.Unlock()
	return !cl.consumes
}

// detach calls vacate, after which changes of the login no longer affect the session.
func (cl *claim) detach(vacate func()) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.attached = false
	vacate()
}
