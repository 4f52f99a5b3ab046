package delivery

import (
	"bytes"
	"strings"

	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A Remote reaches recipients on other servers. See relay.Forwarder for the contract.
type Remote interface {
	// Forward offers a message. Its memory belongs to the Remote, which must end the ticket if it
	// returns true.
	Forward(m msg.Message, t Ticket) bool

	// ForwardToSecondaries reports whether it sent m to a secondary session. It must not retain m.
	ForwardToSecondaries(m *msg.Message) bool

	// Notify offers a notice for a sender, which may also be online here.
	Notify(sender msg.Address, n msg.Notice, online bool)

	Comes(msg.Address)
	Came(msg.Address)
	Went(msg.Address)
	Kept(msg.Address)

	// Removed is called after entries have left an inbox.
	Removed(msg.Address)
}

// A Ticket holds the place of a forwarded message in its recipient's order, until Settle or Return
// is called.
type Ticket struct {
	recipient *recipient
	origin    *Origin
	meta      sendq.Meta
	size      int
}

// forward offers e to the Remote, unless it is for a session here. reason is why none has taken it yet.
func (r *Router) forward(e *envelope, reason offerResult) bool {
	remote := r.config.Remote()
	if remote == nil {
		return false
	}
	rc := r.recipients.acquire(e.To)
	rc.mu.Lock()
	if rc.staysHere(e.Message, reason) {
		rc.mu.Unlock()
		rc.release()
		return false
	}
	rc.flow.forwarded++
	rc.flow.inFlight++
	rc.mu.Unlock()

	m := *e.Message
	m.To, m.From.Name = rc.addr, strings.Clone(m.From.Name)
	m.Data, m.Note = bytes.Clone(m.Data), bytes.Clone(m.Note)
	t := Ticket{recipient: rc, origin: e.origin, meta: e.meta, size: len(m.Data)}
	r.config.Budget.AddOutbound(t.size)
	if remote.Forward(m, t) {
		return true
	}
	t.end(e.Message, pending)
	return false
}

// Settle reports the final outcome of m on another server to its sender.
func (t *Ticket) Settle(m *msg.Message, o msg.Outcome) {
	if counts := t.recipient.router.config.Ledger; o.Status == msg.Refused {
		counts.Refuse(o.Code)
	} else {
		counts.Move(ledger.New, ledger.Delivered, 1)
	}
	t.end(m, o)
}

// Return delivers, stores or refuses m locally.
func (t *Ticket) Return(m *msg.Message) {
	e, outcome := envelope{Message: m, meta: t.meta, origin: t.origin, offered: true}, delivered
	if result := t.recipient.offer(&e); result != accepted {
		outcome = t.recipient.router.store(&e, result)
	}
	t.end(m, outcome)
}

// end releases the ticket, and tells the sender the outcome unless that is pending.
func (t *Ticket) end(m *msg.Message, o msg.Outcome) {
	rc := t.recipient
	rc.router.config.Budget.AddOutbound(-t.size)
	if o.Status != msg.Pending && !m.Turn.Failed() { // the message has ended without going to the inbox
		m.Turn.Decide(nil)
	}
	rc.mu.Lock()
	rc.flow.forwarded--
	rc.mu.Unlock()
	rc.endPut(0, true)
	rc.release()
	if o.Status != msg.Pending {
		t.origin.Sender.Settled(msg.Receipt{To: m.To, ID: m.ID, Flags: m.Flags, Note: m.Note, Outcome: o})
	}
}

// sessionLeft informs the Remote if rc now has no receiver, and releases the session's reference to it.
func (r *Router) sessionLeft(rc *recipient) {
	if remote := r.config.Remote(); remote != nil && !rc.hasReceiver() {
		remote.Went(rc.addr)
	}
	rc.release()
}
