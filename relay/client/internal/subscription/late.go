package subscription

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/frame"
)

// Limits for publications that arrive before their key (spec groups.md, "Publications").
const (
	maxLate      = 256
	maxLateBytes = 4 << 20
	latePatience = 10 * time.Second
)

// A lateQueue holds the publications of a Feed whose key has not arrived. It is guarded by Feed.mu.
type lateQueue struct {
	held    []*arrival // oldest first
	bytes   int
	overdue *time.Timer // nil unless it is running
}

// lateTest returns the result of Opener.Late, or nil.
func (f *Feed) lateTest() func([]byte) bool {
	if f.opener == nil {
		return nil
	}
	return f.opener.Late()
}

func needsKey(b *arrival, isLate func([]byte) bool) bool {
	if isLate == nil {
		return false
	}
	p, err := frame.DecodePublication(b.Payload)
	return err == nil && isLate(p.Content)
}

// release removes and returns the oldest publication whose key has arrived.
func (q *lateQueue) release(isLate func([]byte) bool) (b *arrival, ok bool) {
	for i := range q.held {
		if !needsKey(q.held[i], isLate) {
			return q.remove(i), true
		}
	}
	return nil, false
}

func (q *lateQueue) remove(i int) *arrival {
	b := q.held[i]
	q.held, q.bytes = slices.Delete(q.held, i, i+1), q.bytes-len(b.Payload)
	if len(q.held) == 0 && q.overdue != nil {
		q.overdue.Stop()
		q.overdue = nil
	}
	return b
}

// hold keeps a publication until its key arrives. It adds a gap if an older one has to make room, or the
// key is overdue. The caller holds mu.
func (f *Feed) hold(b *arrival) {
	q := &f.late
	q.held, q.bytes = append(q.held, b), q.bytes+len(b.Payload)
	for len(q.held) > maxLate || q.bytes > maxLateBytes {
		q.remove(0)
		f.count.missed.Add(1)
		f.add(new(arrival))
	}
	if q.overdue != nil {
		return
	}
	q.overdue = time.AfterFunc(latePatience, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		q.overdue = nil
		if last := len(q.held) - 1; last >= 0 && needsKey(q.held[last], f.lateTest()) {
			f.add(new(arrival))
		}
	})
}
