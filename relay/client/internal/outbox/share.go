package outbox

import "time"

const (
	minShare = 32 << 10

	// A receipt is prompt if it takes at most twice as long as the fastest one, up to maxRoundTrip,
	// plus queueAllowance.
	maxRoundTrip   = time.Second
	queueAllowance = 250 * time.Millisecond
)

// A share is how many bytes may be in flight while channels use the connection too. Messages that
// filled the queues of a slow link would delay the records behind them until their channels time out.
// So the share grows while receipts are prompt, and shrinks otherwise.
type share struct {
	// extra is the number of bytes that the share has beyond minShare.
	extra   int
	fastest time.Duration
}

func (s *share) bytes() int { return minShare + s.extra }

// confirmed adjusts the share after a receipt. size is the size of the confirmed message, inFlight is the size of all messages
// that were in flight, and took is how long the receipt took.
func (s *share) confirmed(size, inFlight int, took time.Duration) {
	if s.fastest == 0 || took < s.fastest {
		s.fastest = max(took, 1)
	}
	switch {
	case took > min(2*s.fastest, maxRoundTrip)+queueAllowance:
		s.extra = max(s.extra-size/2, 0)
	case inFlight >= s.bytes()/2:
		s.extra += size
	}
}
