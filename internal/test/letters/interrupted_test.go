//go:build long || medium

package letters

import (
	"errors"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv/sim"
	"github.com/sotto-relay/sotto/relay/client"
)

// writeDelay is how long a Send waits for Stored before it writes its letter to the Store.
const writeDelay = 100 * time.Millisecond

// noteInterrupted records which calls have queued their letter and not returned, just before a run with a Store ends.
func (w *world) noteInterrupted(r *run) {
	pending := r.client.Pending()
	w.mu.Lock()
	defer w.mu.Unlock()
	known := make(map[[16]byte]bool)
	var open []*call
	for _, j := range w.jobs {
		known[j.id] = true
		if c := j.lastCall(); c != nil && c.run == r && c.ended.number == 0 && !j.inBatch {
			open = append(open, c)
		}
	}
	for _, p := range pending {
		senders := slices.DeleteFunc(slices.Clone(open), func(c *call) bool {
			if known[p.ID] {
				return c.job.id != p.ID
			}
			return c.job.id != [16]byte{} || p.To != c.job.stream.worker.key || !p.Made.Equal(c.began.time)
		})
		if len(senders) == 1 {
			senders[0].job.id = p.ID
			r.interrupted[senders[0]] = true
		}
	}
}

func (j *job) lastCall() *call {
	if len(j.calls) == 0 {
		return nil
	}
	return j.calls[len(j.calls)-1]
}

// lastInterrupted returns the latest call whose letter was left in the Store for the next run, or nil.
func (j *job) lastInterrupted() *call {
	for _, c := range slices.Backward(j.calls) {
		if c.run.interrupted[c] && isInterruption(c.err) {
			return c
		}
	}
	return nil
}

func isInterruption(err error) bool { return err == sim.ErrCrashed || errors.Is(err, client.ErrClosed) }

// mayBeUnwritten reports whether a crash may have come before the letter of a call was in the Store. It requires mu.
func (w *world) mayBeUnwritten(c *call) bool {
	j := c.job
	if c.run.ending != crash || j.noWait || j.until == client.Read || w.layout == inMemory {
		return false
	}
	i := slices.IndexFunc(w.transmissions[j.id], func(t *transmission) bool { return c.began.before(t.sent) })
	if i < 0 { // it was never sent, so the time at which it was queued is unknown
		return true
	}
	sent := w.transmissions[j.id][i].sent
	for _, other := range w.jobs {
		accepted := other.lastAccepted()
		isWritten := accepted != nil && other.noWait && !other.keyed && accepted.run == c.run
		if isWritten && other.stream.worker == j.stream.worker && sent.before(accepted.began) {
			return false
		}
	}
	return c.run.ended.time.Sub(sent.time) <= writeDelay
}
