package fanout

// A Meter decides which of a Publisher's publications count against its rate: one for every so many
// recipients, and each one with a recipient that might not keep up with a higher rate. With the zero
// Meter, all of them count.
type Meter struct {
	Recipients int32 // see relay.DialectLimits.PublicationRecipients

	cost       int32 // of the current publication, in recipients; at most Recipients
	unpaid     int32 // the cost of earlier ones, less than Recipients
	backlogged bool  // the outbox of one of the current recipients is half full
	ahead      bool  // publications have been free since the last backlog
}

// A Charge is what a publication takes from its publisher's rate.
type Charge uint8

const (
	ChargeOne Charge = iota
	ChargeNothing

	// ChargeBurst takes all that is left of the burst. Free publications have filled half of a
	// recipient's outbox, and a burst on top of them could overflow it.
	ChargeBurst
)

func (m *Meter) isFull() bool { return m.cost == m.Recipients }

func (m *Meter) add(cost int) { m.cost += int32(min(cost, int(m.Recipients-m.cost))) }

func (m *Meter) addRecipient(to *Member) {
	if !to.Conn.KeepsUp() {
		m.cost = m.Recipients
	} else if s := to.Queue.Status(); s.HalfFull || 2*s.Bytes >= to.Limits.OutboxBytes {
		m.cost, m.backlogged = m.Recipients, true
	} else {
		m.cost++
	}
}

// Settle must be called after each publication, and returns its charge.
func (m *Meter) Settle() Charge {
	cost, backlogged := max(m.cost, 1), m.backlogged
	m.cost, m.backlogged = 0, false
	switch {
	case backlogged && m.ahead:
		m.ahead = false
		return ChargeBurst
	case cost >= m.Recipients:
		return ChargeOne
	case cost >= m.Recipients-m.unpaid:
		m.unpaid -= m.Recipients - cost
		return ChargeOne
	}
	m.unpaid += cost
	m.ahead = true
	return ChargeNothing
}
