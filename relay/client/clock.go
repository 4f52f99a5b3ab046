package client

import (
	"fmt"
	"sync/atomic"
	"time"
)

// reportSkew is the difference from the relay's clock beyond which it is reported.
const reportSkew = 5 * time.Minute

// A ClockError reports that the local clock differs from the relay's. Either may be wrong. It is
// passed to Trace.ClockSkew, and wrapped in errors that the difference may explain.
type ClockError struct {
	Ahead time.Duration // by how much the local clock is ahead; negative if it is behind
}

func (e *ClockError) Error() string {
	direction := "ahead of"
	if e.Ahead < 0 {
		direction = "behind"
	}
	const day = 24 * time.Hour
	difference := e.Ahead.Abs().Round(time.Minute)
	amount := difference.String()
	if difference >= 2*day {
		amount = fmt.Sprintf("%d days", difference.Round(day)/day)
	}
	return fmt.Sprintf("the system clock is %s %s the relay's; check the date, time and time zone, "+
		"and if they are right, tell the relay's operator that its clock is wrong", amount, direction)
}

// A skew is the difference between the local clock and the relay's. It rests on the relay's word,
// so it must never decide whether a card is valid or a key is erased.
type skew struct{ nanos atomic.Int64 }

// measure records the smallest difference that fits a relay's time and the local times before and
// after asking for it.
func (s *skew) measure(asked, relay, answered time.Time) {
	s.nanos.Store(int64(max(asked.Sub(relay), 0) + min(answered.Sub(relay), 0)))
}

// ahead returns by how much the local clock is ahead.
func (s *skew) ahead() time.Duration { return time.Duration(s.nanos.Load()) }

// report returns nil unless the difference is worth reporting.
func (s *skew) report() *ClockError {
	if d := s.ahead(); d.Abs() > reportSkew {
		return &ClockError{d}
	}
	return nil
}

// explain adds the difference, if any, to an error about a period of validity.
func (s *skew) explain(err error) error {
	if clock := s.report(); clock != nil {
		return fmt.Errorf("%w: %w", err, clock)
	}
	return err
}
