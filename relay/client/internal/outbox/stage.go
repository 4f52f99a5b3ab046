package outbox

import (
	"cmp"
	"slices"
)

// A stage is the progress of a message on the current connection.
type stage uint8

const (
	absent   stage = iota // not in the Outbox
	queued                // waiting to be sent
	inFlight              // passed to the connection
	kept                  // it has a receipt, and a better one is expected
	held                  // waiting in its lane, where it counts as kept and so delays no other recipient; see retry.go
)

// setStage is the only way to change the stage of a message, and the counters and lists that depend on it.
func (o *Outbox) setStage(m *Message, next stage) {
	previous := m.stage
	o.count(m, -1)
	m.stage = next
	o.count(m, 1)

	if l := m.lane; previous == held {
		l.held = slices.DeleteFunc(l.held, func(other *Message) bool { return other == m })
		if len(l.held) == 0 {
			o.retrying = slices.DeleteFunc(o.retrying, func(other *lane) bool { return other == l })
		}
	}
	if l := m.lane; next == held {
		if len(l.held) == 0 {
			o.retrying = append(o.retrying, l)
		}
		i, _ := slices.BinarySearchFunc(l.held, m, func(a, b *Message) int { return cmp.Compare(a.place, b.place) })
		l.held = slices.Insert(l.held, i, m)
	}
	if previous == inFlight {
		o.signal()
	}
	if previous == inFlight || next == held || next == absent {
		o.wake()
	}
}

// count adds m to the counters of its stage, or with a sign of -1 subtracts it.
func (o *Outbox) count(m *Message, sign int) {
	size := m.Frame.Size()
	switch m.stage {
	case queued:
		o.pending.Add(size, sign)
	case inFlight:
		o.pending.Add(size, sign)
		o.inFlight.Add(size, sign)
		if m.lane != nil {
			m.lane.inFlight += sign
		}
	case kept, held:
		o.kept.Add(size, sign)
	}
}
