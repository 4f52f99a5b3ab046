package fanout

import (
	"time"

	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

// Anybody can subscribe to every topic with a wildcard, so such recipients together may slow only this
// many of a publisher's publications in each period. That is half a second at the default rate, which lets a
// healthy subscriber recover from a brief stall.
const (
	wildcardAllowance = 100
	wildcardPeriod    = 10 * time.Second
)

// A Meter decides which of a Publisher's publications count against its rate: one for every so many
// recipients, and each one with a recipient that has named the topic or room and might not keep up with a
// higher rate. With the zero Meter, all of them count.
type Meter struct {
	Recipients int32 // see relay.DialectLimits.PublicationRecipients

	cost       int32 // cost is the cost of the current publication, in recipients. It is at most Recipients.
	unpaid     int32 // the cost of earlier ones, less than Recipients
	backlogged bool  // the outbox of one of the current recipients is half full
	ahead      bool  // publications have been free since the last backlog

	wildcardBacklogged bool      // like backlogged, for a recipient that matched by a wildcard
	allowance          int16     // what is left of wildcardAllowance
	renewAt            time.Time // when the allowance is whole again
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
	} else if s := to.Queue.Status(); isBacklogged(&s, to.Limits) {
		m.cost, m.backlogged = m.Recipients, true
	} else {
		m.cost++
	}
}

// addWildcardRecipient counts a recipient that matched by a wildcard. One that is already losing
// publications is not waited for.
func (m *Meter) addWildcardRecipient(to *Member) {
	m.cost++
	if s := to.Queue.Status(); isBacklogged(&s, to.Limits) && !s.HasGaps {
		m.wildcardBacklogged = true
	}
}

func isBacklogged(s *sendq.Status, l *Limits) bool { return s.HalfFull || 2*s.Bytes >= l.OutboxBytes }

// useAllowance reports whether wildcard recipients may slow one more publication.
func (m *Meter) useAllowance(now time.Time) bool {
	if !now.Before(m.renewAt) {
		m.allowance, m.renewAt = wildcardAllowance, now.Add(wildcardPeriod)
	}
	if m.allowance == 0 {
		return false
	}
	m.allowance--
	return true
}

// Settle must be called after each publication, and returns its charge.
func (m *Meter) Settle() Charge {
	if m.wildcardBacklogged && !m.backlogged && m.useAllowance(time.Now()) {
		m.cost, m.backlogged = m.Recipients, true
	}
	cost, backlogged := max(m.cost, 1), m.backlogged
	m.cost, m.backlogged, m.wildcardBacklogged = 0, false, false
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
