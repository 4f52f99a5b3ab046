package relay

import (
	"slices"

	"github.com/sotto-relay/sotto/transport"
)

// announceFrom is the size of the smallest message that is announced (see Claim.Announce).
const announceFrom = 64 << 10

func (o *outbox) setAnnounce(announce func(int) []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.announce = announce
}

// announceLarge inserts an announcement before the first large message of the batch that is about
// to be written. What precedes that message, such as the confirmation of the login, stays ahead
// of it. The caller holds mu.
func (o *outbox) announceLarge() {
	slots := o.out.slots
	i := slices.IndexFunc(slots, func(s slot) bool { return s.n >= announceFrom })
	if i < 0 {
		return
	}
	size := 0
	for j := i; j < len(slots); j++ {
		size += int(slots[j].n)
	}
	msg := &shared{data: o.announce(size)}
	msg.refs.Store(1)
	o.out.slots = slices.Insert(slots, i, slot{class: control, kind: transport.Binary, shared: msg, n: int32(len(msg.data))})
	o.added(&o.out.slots[i])
}
