package deadline

const (
	// MarkBytes is how much may be written before a ping should follow.
	MarkBytes = 32 << 10

	// maxMarks bounds the pings that a slow peer receives at once. Peers refuse 100 in a second.
	maxMarks = 32
)

// Marks holds the positions of the unanswered pings in an outgoing stream. A peer that reads slowly must
// still answer the first of them, however much is written after it. The zero value is ready to use.
type Marks struct {
	confirmed int64   // the peer has read this much
	pings     []int64 // in ascending order
}

// Due reports whether a ping should be sent at position.
func (m *Marks) Due(position int64) bool {
	last := m.confirmed
	if n := len(m.pings); n > 0 {
		last = m.pings[n-1]
	}
	return position-last >= MarkBytes && len(m.pings) < maxMarks
}

// Add records a ping for which Due was true.
func (m *Marks) Add(position int64) { m.pings = append(m.pings, position) }

// Confirm records the answer to the ping at position, which stands for all earlier ones too.
func (m *Marks) Confirm(position int64) {
	m.confirmed = max(m.confirmed, position)
	for len(m.pings) > 0 && m.pings[0] <= position {
		m.pings = m.pings[1:]
	}
	if len(m.pings) == 0 {
		m.pings = nil
	}
}

// Unconfirmed returns how much the peer may not have read of a stream that ends at position.
func (m *Marks) Unconfirmed(position int64) int64 { return position - m.confirmed }

// Ahead returns how much the peer may have to read before it meets a ping.
func (m *Marks) Ahead(position int64) int64 {
	if len(m.pings) > 0 {
		position = m.pings[0]
	}
	return position - m.confirmed
}
