package connection

import (
	"fmt"
	"sync/atomic"
	"time"
)

// reportSkew is the difference from the relay's clock beyond which it is reported.
const reportSkew = 5 * time.Minute

// A Skew is the difference between the local clock and the relay's. It rests on the relay's word,
// so it must never decide whether a card is valid or a key is erased. It is safe for concurrent use.
type Skew struct {
	nanos    atomic.Int64
	newError func(ahead time.Duration) error
}

// measure records the smallest difference that fits a relay's time and the local times before and
// after asking for it.
func (s *Skew) measure(asked, relay, answered time.Time) {
	s.nanos.Store(int64(max(asked.Sub(relay), 0) + min(answered.Sub(relay), 0)))
}

// ahead returns by how much the local clock is ahead.
func (s *Skew) ahead() time.Duration { return time.Duration(s.nanos.Load()) }

// Explain adds the difference to an error about a period of validity, if the difference is worth reporting.
func (s *Skew) Explain(err error) error {
	if ahead := s.ahead(); ahead.Abs() > reportSkew {
		return fmt.Errorf("%w: %w", err, s.newError(ahead))
	}
	return err
}
