package outbox

// A stage is the progress of a message on the current connection.
type stage uint8

const (
	absent   stage = iota // The message is not in the Outbox.
	queued                // It is waiting to be sent.
	held                  // It is waiting in its lane, where it delays no other recipient.
	inFlight              // It has been passed to the connection.
	kept                  // It has a receipt, and a better one is expected.
)

// setStage is the only way to change the stage of a message, and the counters and lists that depend on it.
func (o *Outbox) setStage(m *Message, next stage) {
	previous := m.stage
	o.count(m, -1)
	m.stage = next
	o.count(m, 1)

	if previous == held {
		m.lane.removeHeld(m)
	}
	if next == held {
		m.lane.addHeld(m)
	}
	if previous == inFlight {
		o.signal()
	}
	if next != queued && next != inFlight {
		m.changed.Fire()
		o.room.Fire()
	}
	o.review(m.lane)
}

// count adds m to the counters of its stage, or with a sign of -1 subtracts it.
func (o *Outbox) count(m *Message, sign int) {
	size := m.Frame.Size()
	switch m.stage {
	case queued:
		o.pending.Add(size, sign)
		m.lane.open.Add(size, sign)
	case held:
		o.held.Add(size, sign)
		m.lane.open.Add(size, sign)
	case inFlight:
		o.pending.Add(size, sign)
		o.inFlight.Add(size, sign)
		m.lane.open.Add(size, sign)
		m.lane.inFlight += sign
	case kept:
		o.kept.Add(size, sign)
	}
}
