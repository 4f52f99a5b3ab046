//go:build long || medium

package letters

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
)

// A rule is a promise about letters. The exceptions are in exceptions_test.go.
type rule string

const (
	notLost    rule = "a letter that was accepted, or left in a Store, is handled, or its sender is told why not"
	inOrder    rule = "each sender's order holds"
	onlyOnce   rule = "a letter is handled to its end only once"
	trueResult rule = "every result is true, or says that the outcome is unknown"
	callsEnd   rule = "every call ends once the faults have stopped"
	notDropped rule = "an accepted letter is not dropped for a quota or an outage"
	neverRuns  rule = "a letter that was refused for lack of room never runs, unless the error says so"
)

// A breach is a case that a rule forbids, unless there is an exception.
type breach struct {
	rule    rule
	job     *job
	earlier *handling // for onlyOnce; for inOrder, that of a later job, which has overtaken this one
	later   *handling // for the rules of pools that forbid a run after an earlier one
	err     error     // for trueResult, and notDropped, if the result is an error
	call    *call     // for notLost, if the letter was not accepted: the call that the end of its run has interrupted
}

// breaches applies the rules to a stream. It requires mu.
func (w *world) breaches(s *stream) (all []breach) {
	var overtaker *handling // the first that has begun of all later jobs
	for _, j := range slices.Backward(s.jobs) {
		finals, results := j.finals(), w.results(j)
		if accepted := j.lastAccepted(); accepted != nil {
			isTold := slices.ContainsFunc(results, func(r report) bool { return r.err != nil && accepted.began.before(r.at) })
			isTold = isTold || accepted.run.dropped[j]
			if !isTold && !j.isHandled() {
				all = append(all, breach{rule: notLost, job: j})
			}
			if j.noWait && len(w.reports[j.id]) == 0 {
				all = append(all, breach{rule: callsEnd, job: j})
			}
		} else if left := j.lastInterrupted(); left != nil {
			isTold := slices.ContainsFunc(results, func(r report) bool {
				return r.err != nil && !isInterruption(r.err) && left.began.before(r.at)
			})
			if !isTold && !j.isHandled() {
				all = append(all, breach{rule: notLost, job: j, call: left})
			}
		}
		if w.hasPools {
			all = append(all, w.poolBreaches(j)...)
			finals = nil // to which the rules about order and repeats apply
		}
		if len(finals) > 0 && overtaker != nil && overtaker.began.before(finals[0].began) {
			all = append(all, breach{rule: inOrder, job: j, earlier: overtaker})
		}
		if len(finals) > 0 && (overtaker == nil || finals[0].began.before(overtaker.began)) {
			overtaker = finals[0]
		}
		if len(finals) > 0 && finals[0] != j.handlings[len(j.handlings)-1] {
			all = append(all, breach{rule: onlyOnce, job: j, earlier: finals[0]})
		}
		if i := slices.IndexFunc(results, func(r report) bool { return !w.isTrue(j, r) }); i >= 0 {
			all = append(all, breach{rule: trueResult, job: j, err: results[i].err})
		}
		if slices.ContainsFunc(j.handlings, func(h *handling) bool { return j.isLate(h.began.time) }) {
			all = append(all, breach{rule: trueResult, job: j})
		}
		if slices.ContainsFunc(j.calls, func(c *call) bool { return c.ended.number == 0 }) {
			all = append(all, breach{rule: callsEnd, job: j})
		}
		all = append(all, refusalBreaches(j, results)...)
	}
	return all
}

func refusalBreaches(j *job, results []report) (all []breach) {
	for _, r := range results {
		isFull := errors.Is(r.err, client.ErrQuota)
		switch {
		case r.hook != "" && (isFull || errors.Is(r.err, client.ErrTemporary)):
			all = append(all, breach{rule: notDropped, job: j, err: r.err})
		case isFull && len(j.handlings) > 0 && len(j.calls) == 1 && !strings.Contains(r.err.Error(), "outcome is unknown"):
			all = append(all, breach{rule: neverRuns, job: j})
		}
	}
	return all
}

// isTrue reports whether a result agrees with what has happened.
func (w *world) isTrue(j *job, r report) bool {
	switch {
	case r.err == nil && r.status == client.Read:
		return j.wasDoneBefore(r.at)
	case r.err == nil && r.status == client.Handed && !j.unsealed: // a mesh reports Handed if the recipient's receipt comes first
		return j.until < client.Read && j.wasDoneBefore(r.at)
	case r.err == nil:
		return r.status >= j.until || r.status == client.Queued && j.noWait || j.unsealed
	case errors.Is(r.err, client.ErrDeadline):
		return j.isLate(r.at.time)
	case errors.Is(r.err, client.ErrDiscarded):
		return j.ended(discarded) || w.mayBeDead(j, r.at)
	case r.hook == "":
		return true // after any other error of a call, the letter may or may not have arrived
	case errors.Is(r.err, client.ErrClosed):
		return true // likewise
	}
	// It has failed for good, so only a repeat with its key may make it run.
	isRepeated := len(j.calls) > 1
	return isRepeated || !j.ended(done)
}

// results returns what the producer was told of a job, by calls and hooks. It requires mu.
func (h *history) results(j *job) []report {
	results := slices.Clone(h.reports[j.id])
	for _, c := range j.calls {
		if c.ended.number > 0 {
			results = append(results, report{at: c.ended, status: c.status, err: c.err})
		}
	}
	return results
}

func (j *job) lastAccepted() *call {
	for _, c := range slices.Backward(j.calls) {
		if c.ended.number > 0 && c.err == nil {
			return c
		}
	}
	return nil
}

// finals returns the handlings that have consumed or discarded the job.
func (j *job) finals() []*handling {
	isOpen := func(h *handling) bool { return h.ended.number == 0 || !h.result.isFinal() }
	return slices.DeleteFunc(slices.Clone(j.handlings), isOpen)
}

func (j *job) wasDoneBefore(at moment) bool {
	return slices.ContainsFunc(j.finals(), func(h *handling) bool { return h.result == done && h.ended.before(at) })
}

func (j *job) ended(with result) bool {
	return slices.ContainsFunc(j.finals(), func(h *handling) bool { return h.result == with })
}

func (j *job) isHandled() bool {
	return j.ended(done) || j.unsealed && (j.ended(discarded) || len(j.listings) > 0)
}

func (j *job) isLate(now time.Time) bool { return j.lifetime > 0 && !now.Before(j.deadline) }
