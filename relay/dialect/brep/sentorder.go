package brep

import (
	"encoding/binary"
	"hash/maphash"
	"slices"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
)

// This file keeps a sender's order when a message fails and is sent again (spec native.md, "Order"). Each message is
// checked against the outcomes of earlier messages in the history. If its predecessor has no outcome yet, the message
// carries the predecessor's turn, and the inbox does the check; see inbox.Turn.

// failingSweeps makes a failure count for at least one whole interval between sweeps.
const failingSweeps = 2

var outOfTurn = outcome{
	status: frame.ReceiptRefused, flags: frame.FlagOutOfTurn,
	code: relay.CodeInternal, reason: "the previous message has failed; send both again",
}

func isTemporary(code relay.Code) bool {
	return code == relay.CodeInternal || code == relay.CodeOverloaded
}

// mayPass reports whether a refusal on arrival with this code is transient, so that the same message may be accepted later.
func mayPass(code relay.Code) bool {
	switch code {
	case relay.CodeQuota, relay.CodeInboxFull, relay.CodeStorageFull, relay.CodeGoingAway:
		return true
	}
	return isTemporary(code)
}

// isRetriable reports whether a message has been refused, and its sender is likely to repeat it. It returns false for
// a message that was accepted and later evicted.
func (d detail) isRetriable() bool { return isTemporary(d.code) || d.told != 0 && mayPass(d.code) }

// isOrderedWith reports whether the sender keeps e in order with other, a message to the same destination, so that e
// shows whether the sender has moved past other. Clients repeat their letters, which ask to be stored first,
// independently of their other messages.
func (e *entry) isOrderedWith(other *entry) bool { return e.storeFirst || !other.storeFirst }

// checkTurn refuses the message that has just arrived if it must wait for its predecessor and the predecessor has
// failed. Otherwise, if it is a storable message, checkTurn gives it a turn.
func (x *sent) checkTurn(m *frame.Brep, n uint16, s *session, mustWait bool) (o outcome, refused bool) {
	if !mustWait || x.failing == 0 || !x.followsFailure(n, s) {
		if isStorable(m) {
			x.giveTurn(x.history.entry(n), s, mustWait)
		}
		return outcome{}, false
	}
	d := x.history.detail(n)
	d.code = outOfTurn.code
	d.told = s.number
	x.history.setDetail(n, d)
	x.history.entry(n).status = outOfTurn.status
	x.failing = failingSweeps
	return outOfTurn, true
}

// followsFailure reports whether an earlier message to the same destination has been refused for a transient reason,
// and the sender has not moved past it since.
func (x *sent) followsFailure(n uint16, s *session) bool {
	h := &x.history
	own := h.entry(n)
	for n != h.first {
		n--
		e := h.entry(n)
		if e.to != own.to {
			continue
		}
		d := h.detail(n)
		if isTemporary(d.code) || d.told == s.number && mayPass(d.code) {
			return true
		}
		// If the earlier letter is still pending, the inbox checks the order against it.
		wentOn := e.status == 0 && e.storeFirst || e.status != 0 && d.told == 0
		if wentOn && d.owner == s.owner() && e.isOrderedWith(own) {
			return false
		}
	}
	return false
}

// mayRetry reports whether a message has been refused for a transient reason, and no later message to the same
// destination has been accepted or is still pending.
func (x *sent) mayRetry(n uint16) bool {
	h := &x.history
	d := h.detail(n)
	if !d.isRetriable() {
		return false
	}
	if d.code == relay.CodeGoingAway { // the relay was shutting down, and did not judge the message
		return true
	}
	own := h.entry(n)
	for later := n + 1; later != h.next; later++ {
		e := h.entry(later)
		if e.to == own.to && e.status <= frame.ReceiptAcknowledged && e.isOrderedWith(own) {
			return false
		}
	}
	return true
}

// An openTurn belongs to a direct message whose first outcome is pending.
type openTurn struct {
	id    uint64 // id and to are as in entry
	to    uint32
	owner uint32 // see detail
	turn  *inbox.Turn
}

// giveTurn sets Turn and After in the message that s is about to send. The caller holds x.turn as well as x.mu.
func (x *sent) giveTurn(e *entry, s *session, mustWait bool) {
	var previous *inbox.Turn
	for _, open := range slices.Backward(x.open) {
		if open.to == e.to && open.owner == s.owner() {
			previous = open.turn
			break
		}
	}
	if mustWait {
		s.msg.After = previous
	} else if previous != nil && !e.storeFirst {
		return // this message gets no turn, or its success would hide the previous message's failure
	}
	if x.spare == nil {
		x.spare = new(inbox.Turn)
	}
	*x.spare = 0
	s.msg.Turn = x.spare
}

// keepTurn records the turn of m, whose outcome was Pending, so that later messages can wait for it. The caller holds
// x.turn, but not x.mu.
func (x *sent) keepTurn(m *relay.Message, s *session) {
	x.spare = nil
	x.mu.Lock()
	defer x.mu.Unlock()
	n, ok := x.find(m.ID)
	if !ok || x.history.entry(n).status != 0 { // it has been settled meanwhile
		return
	}
	if len(x.open) == rememberMax {
		x.open = x.open[1:]
	}
	e := x.history.entry(n)
	x.open = append(x.open, openTurn{id: e.id, to: e.to, owner: s.owner(), turn: m.Turn})
}

// endTurn forgets the turn of a message when the message gets its first outcome. From then on, later messages are
// checked against the history.
func (x *sent) endTurn(id relay.ID) {
	if len(x.open) == 0 {
		return
	}
	hash := x.hashID(id)
	i := slices.IndexFunc(x.open, func(open openTurn) bool { return open.id == hash })
	if i < 0 {
		return
	}
	copy(x.open[1:], x.open[:i]) // the turn is usually the oldest, so this moves less than slices.Delete
	x.open = x.open[1:]
}

// isStorable reports whether m is a direct message that is not ephemeral.
func isStorable(m *frame.Brep) bool {
	return m.Type != frame.TypePublish && m.Type != frame.TypeRoomSend && m.Flags&frame.FlagEphemeral == 0
}

// hashDestination tells apart the recipients, topics and rooms of messages. A collision only delays a retry.
func (x *sent) hashDestination(m *frame.Brep) uint32 {
	if m.Type == frame.TypePublish || m.Type == frame.TypeRoomSend {
		p, _ := frame.DecodePublication(m.Payload) // a malformed one is refused
		return uint32(maphash.Bytes(x.memory.seed, p.Name))
	}
	if len(m.Payload) < 4 || m.Flags&frame.FlagEphemeral != 0 {
		return 0
	}
	return binary.LittleEndian.Uint32(m.Payload) // the start of the recipient's key
}
