package mailbox

import (
	"io"
	"time"

	"github.com/sotto-relay/sotto/internal/deadline"
)

// A timedBody is an HTTP body that has to arrive at a minimum rate.
type timedBody struct {
	io.ReadCloser
	budget deadline.Budget
	arm    func(time.Duration) // makes the next Read fail after that time
}

func newTimedBody(body io.ReadCloser, timeout time.Duration, arm func(time.Duration)) *timedBody {
	b := &timedBody{body, deadline.Budget{Timeout: timeout}, arm}
	b.budget.Begin()
	return b
}

func (b *timedBody) Read(p []byte) (int, error) {
	// net/http fills p before it returns from within a chunk, which would hide progress.
	const step = 16 << 10
	start := time.Now()
	b.arm(b.budget.Left())
	n, err := b.ReadCloser.Read(p[:min(len(p), step)])
	b.budget.Record(n, time.Since(start))
	return n, err
}

// extraTime returns the time that a body of n bytes adds to a fixed limit: its transfer time
// at the minimum rate, in whole minutes.
func extraTime(n int64) time.Duration { return deadline.TransferTime(n).Truncate(time.Minute) }
