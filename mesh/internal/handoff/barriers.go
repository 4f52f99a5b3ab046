package handoff

import (
	"maps"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
)

// barriers keeps messages from overtaking one that was rejected and will be sent again. After such
// a rejection, the later messages of the same flow are rejected too, until the first one comes
// again or a PONG shows that the other relay has seen the rejection. The zero value is empty.
type barriers struct {
	flows map[flow]barrier
	pings uint64
}

type barrier struct {
	rejected messageKey
	code     frame.Code
	ping     uint64
}

// raise blocks the flow of a rejected message. If it returns true, a PING with the given number
// must follow the rejection.
func (bs *barriers) raise(key deliveryKey, code frame.Code) (ping uint64, ok bool) {
	on := flow{key.sender, key.to}
	if _, blocked := bs.flows[on]; blocked || !key.hasID() || len(bs.flows) >= peering.WindowMessages {
		return 0, false
	}
	if bs.flows == nil {
		bs.flows = make(map[flow]barrier)
	}
	bs.pings++
	bs.flows[on] = barrier{key.messageKey, code, bs.pings}
	return bs.pings, true
}

// check returns the code with which a message has to be rejected, or 0.
func (bs *barriers) check(key deliveryKey) frame.Code {
	on := flow{key.sender, key.to}
	b, blocked := bs.flows[on]
	if blocked && b.rejected == key.messageKey {
		delete(bs.flows, on)
		return 0
	}
	return b.code
}

// lift removes the barriers up to the PING with the given number.
func (bs *barriers) lift(ping uint64) {
	maps.DeleteFunc(bs.flows, func(_ flow, b barrier) bool { return b.ping <= ping })
}
