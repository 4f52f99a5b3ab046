package brep

import (
	"encoding/binary"
	"hash/maphash"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
)

// This file keeps a sender's order when a message fails and is sent again (spec native.md, "Temporary failures").

// failingSweeps makes a failure count for at least one whole interval between sweeps.
const failingSweeps = 2

var outOfTurn = outcome{
	status: frame.ReceiptRefused, flags: frame.FlagOutOfTurn,
	code: relay.CodeInternal, reason: "the previous message has failed; send both again",
}

func isTemporary(code relay.Code) bool {
	return code == relay.CodeInternal || code == relay.CodeOverloaded
}

// checkTurn refuses the message that has just arrived if it must wait for its predecessor, and that has failed.
func (x *sent) checkTurn(n uint16, s *session, mustWait bool) (o outcome, refused bool) {
	if !mustWait || x.failing == 0 || !x.followsFailure(n) {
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

// followsFailure reports whether the latest outcome of an earlier message to the same destination is a temporary failure.
func (x *sent) followsFailure(n uint16) bool {
	h := &x.history
	to := h.entry(n).to
	for n != h.first {
		n--
		e := h.entry(n)
		if e.to == to && e.status != 0 {
			return isTemporary(h.detail(n).code)
		}
	}
	return false
}

// mayRetry reports whether a message has failed temporarily, and no later one to the same destination has been
// accepted or may still be.
func (x *sent) mayRetry(n uint16) bool {
	h := &x.history
	if !isTemporary(h.detail(n).code) {
		return false
	}
	to := h.entry(n).to
	for later := n + 1; later != h.next; later++ {
		e := h.entry(later)
		if e.to == to && e.status <= frame.ReceiptAcknowledged {
			return false
		}
	}
	return true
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
