package subscription

import (
	"runtime"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

const (
	verifyBatch    = 16  // publications for one goroutine
	maxVerifyAhead = 256 // how far into the queue they may be
)

// An arrival is a publication with its own payload or, if it has no type, a gap.
type arrival struct {
	frame.Brep
	once    sync.Once
	invalid error
}

// verify checks the signature, once. When it returns, no other goroutine reads the payload.
func (a *arrival) verify(sentAs frame.Type) error {
	a.once.Do(func() { a.invalid = crypto.VerifyFrame(a.Sender, uint8(sentAs), a.ID, a.Payload, &a.Signature) })
	return a.invalid
}

// A lookahead tracks the goroutines that verify a Feed's backlog. It is guarded by Feed.mu.
type lookahead struct {
	running  int
	assigned int // assigned is how many arrivals at the front of the queue have been given to the goroutines.
}

// verifyAhead lets the other processors verify what the consumer will take next. Only the consumer
// calls it, so a Feed that nobody reads costs no CPU time. The caller holds mu.
func (f *Feed) verifyAhead() {
	l := &f.ahead
	for l.assigned+verifyBatch <= min(len(f.queue), maxVerifyAhead) && l.running < runtime.GOMAXPROCS(0)-1 {
		batch := slices.Clone(f.queue[l.assigned:][:verifyBatch])
		l.assigned += verifyBatch
		l.running++
		go func() {
			// The consumer verifies from the front, so the two wait for each other at most once.
			for _, a := range slices.Backward(batch) {
				if a.Type != 0 {
					_ = a.verify(f.requested.FrameType()) // the consumer gets the result
				}
			}
			f.mu.Lock()
			defer f.mu.Unlock()
			l.running--
		}()
	}
}
