//go:build long || medium

package letters

import (
	"errors"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
)

// checkDrain calls Flush, Shutdown or Close, and fails the test unless the result accounts for each job that the run
// had accepted before. A job is accounted for if the relay has taken it, the producer was told of its failure, the
// error covers it, or Close leaves it in a Store.
func (r *run) checkDrain(method string, drain func() error) {
	w := r.program.world
	w.mu.Lock()
	began := w.now()
	w.mu.Unlock()
	err := drain()
	time.Sleep(time.Microsecond) // a hook may be called just after the call has returned
	w.Trace("%s of %s returns %v", method, r.program.name, err)

	w.mu.Lock()
	defer w.mu.Unlock()
	if r.ending == crash {
		return
	}
	left := w.unanswered(r, began)
	counted := 0
	if incomplete, ok := errors.AsType[*client.ShutdownError](err); ok {
		counted = incomplete.Stored + incomplete.Dropped
	}
	switch {
	case method == "Flush" && err != nil:
		isStalled := errors.Is(err, client.ErrQuota) && w.hasSmallQuota() && !w.durable
		if r.ending == "" && !isStalled && !w.hasFailedJob(r.program) {
			w.t.Errorf("Flush of %s has failed without a cause: %v", r.program.name, err)
		}
	case method == "Close" && r.program.hasStore:
	case counted < len(left):
		w.t.Errorf("%s of %s returns %v, but the relay lacks %d jobs, such as %s", method, r.program.name, err, len(left), w.story(left[0]))
	case !r.program.hasStore:
		for _, j := range left {
			r.dropped[j] = true
		}
	}
}

// unanswered returns the jobs that a run has accepted before a moment, and that have neither reached the relay nor failed.
// It requires mu.
func (h *history) unanswered(r *run, before moment) (left []*job) {
	for _, j := range h.jobs {
		accepted := j.lastAccepted()
		if accepted == nil || accepted.run != r || !accepted.ended.before(before) || accepted.status != client.Queued {
			continue
		}
		hasFailed := slices.ContainsFunc(h.reports[j.id], func(r report) bool { return r.err != nil && !errors.Is(r.err, client.ErrClosed) })
		if !hasFailed && !h.wasStored(j) && len(j.handlings) == 0 {
			left = append(left, j)
		}
	}
	return left
}

// hasFailedJob reports whether a program was told that a queued job has failed. It requires mu.
func (h *history) hasFailedJob(p *program) bool {
	for _, reports := range h.reports {
		if slices.ContainsFunc(reports, func(r report) bool { return r.err != nil && r.run.program == p }) {
			return true
		}
	}
	return false
}
