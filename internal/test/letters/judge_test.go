//go:build long || medium

package letters

import (
	"fmt"
	"slices"
)

// A tally counts the jobs of all seeds, and how often each exception was used.
type tally struct {
	jobs int
	uses map[string]int
}

var allExceptions = slices.Concat(exceptions, poolExceptions)

func newTally() *tally { return &tally{uses: make(map[string]int)} }

func (t *tally) String() string {
	text := fmt.Sprintf("exceptions among %d jobs:", t.jobs)
	for _, e := range allExceptions {
		text += fmt.Sprintf("\n%7d %s", t.uses[e.name], e.name)
	}
	return text
}

func (w *world) streams() (all []*stream) {
	for _, p := range slices.Concat(w.producers, w.handlers) {
		all = append(all, p.streams...)
	}
	return all
}

// excuse returns the name of the first exception that allows a breach, or "". It requires mu.
func (w *world) excuse(b breach) string {
	for _, e := range allExceptions {
		if slices.Contains(e.rules, b.rule) && e.applies(w, b) {
			return e.name
		}
	}
	return ""
}

// isAtRest reports whether all calls have ended, and nothing is awaited that must still happen.
func (w *world) isAtRest() bool {
	if w.hasPools && w.leftovers() != 0 {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.streams() {
		isAwaited := func(b breach) bool {
			return slices.Contains([]rule{notLost, callsEnd, isListed, runsWhenRevived}, b.rule) && w.excuse(b) == ""
		}
		if !s.finished || slices.ContainsFunc(w.breaches(s), isAwaited) {
			return false
		}
	}
	return true
}

// hasEndlessCall reports whether a job of a producer has no result. That is judged by itself, and also holds up Flush.
func (w *world) hasEndlessCall(p *producer) bool {
	return slices.ContainsFunc(p.streams, func(s *stream) bool {
		return slices.ContainsFunc(w.breaches(s), func(b breach) bool { return b.rule == callsEnd })
	})
}

// identifyWaitingJobs finds the IDs of the letters whose call has not returned, and that no handler has seen. It requires mu.
func (w *world) identifyWaitingJobs() {
	taken := make(map[[16]byte]bool)
	for _, j := range w.jobs {
		taken[j.id] = true
	}
	for _, s := range w.streams() {
		for _, j := range s.jobs {
			if j.id != [16]byte{} || len(j.calls) == 0 || j.calls[len(j.calls)-1].ended.number > 0 {
				continue
			}
			c := j.calls[len(j.calls)-1]
			for _, p := range c.run.client.Pending() {
				if !taken[p.ID] && p.To == s.worker.key && p.Made.Equal(c.began.time) {
					j.id = p.ID
					taken[p.ID] = true
					break
				}
			}
		}
	}
}

// judge fails the test for each breach that has no exception, and counts the others.
func (w *world) judge(used *tally) {
	if w.hasPools && w.leftovers() != 0 {
		w.t.Errorf("%d jobs are left at the relay", w.leftovers())
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.identifyWaitingJobs()
	used.jobs += len(w.jobs)
	failures := 0
	for _, s := range w.streams() {
		if !s.finished && !w.hasEndlessCall(s.producer) {
			w.t.Errorf("%s: %s has not finished", callsEnd, s.name)
		}
		for _, b := range slices.Backward(w.breaches(s)) {
			if name := w.excuse(b); name != "" {
				used.uses[name]++
				continue
			}
			failures++
			if failures > 3 {
				continue
			}
			story := w.story(b.job)
			if b.rule == inOrder {
				story += "\nwas overtaken by " + w.story(b.earlier.job)
			}
			if b.later != nil {
				story += fmt.Sprintf("\nsee the runs at %s and %s", w.Stamp(b.earlier.began.time), w.Stamp(b.later.began.time))
			}
			w.t.Errorf("broken: %s\n%s", b.rule, story)
		}
	}
	if w.t.Failed() {
		w.t.Logf("%d breaches in:\n%s", failures, w.Notes())
	}
}
