package peering

import (
	"time"

	"github.com/sotto-relay/sotto/internal/deadline"
)

// ReceiptTimeout is how long a link may go without a receipt while some are due.
const ReceiptTimeout = 10 * time.Second

// Traffic tracks the messages and entries on a link. They can hold up answers: ours until they
// have arrived, and the other relay's when they are ahead of the answer.
type Traffic struct {
	// The link is not closed as idle while one of these is positive.
	Unanswered int // messages and entries that we have sent and that await an answer
	Owed       int // messages and entries that we have received and not answered yet

	sent     deadline.Transit
	read     int64     // bytes read from the connection, as of the last tick
	lastBusy time.Time // when data last came in at the minimum rate
}

// observe takes the number of bytes read so far, once per tick. It reports whether that has grown.
func (t *Traffic) observe(read int64, now time.Time) bool {
	n := read - t.read
	t.read = read
	if deadline.TransferTime(n) >= Tick {
		t.lastBusy = now
	}
	return n > 0
}

// Sent records that n bytes were sent, and returns when they should have arrived.
func (t *Traffic) Sent(n int, now time.Time) time.Time {
	t.sent.Add(now, int64(n))
	return now.Add(t.sent.Left(now))
}

// Answered notes an answer. If no other is outstanding, nothing of ours is in transit.
func (t *Traffic) Answered() {
	if t.Unanswered == 0 {
		t.sent = deadline.Transit{}
	}
}

// Sending reports whether our own data is holding up answers.
func (t *Traffic) Sending(now time.Time) bool { return t.sent.Left(now) > Tick }

// Busy reports whether data in either direction is holding up answers.
func (t *Traffic) Busy(now time.Time) bool {
	return t.Sending(now) || now.Sub(t.lastBusy) < ReceiptTimeout
}

// Late reports whether an answer awaited since the given time is overdue. The timeout runs from
// the end of any incoming data, which can postpone it by at most deadline.MaxTransit.
func (t *Traffic) Late(since time.Time, timeout time.Duration, now time.Time) bool {
	waited := now.Sub(since)
	return waited >= timeout && (now.Sub(t.lastBusy) >= timeout || waited >= timeout+deadline.MaxTransit)
}
