//go:build long || medium

package letters

import (
	"errors"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
)

// In a pool, these rules replace inOrder and onlyOnce. See pools.md.
const (
	oneAtATime      rule = "a job goes to one worker at a time, and a handler is cancelled only when its connection ends"
	staysFinished   rule = "a finished job does not run again"
	staysDead       rule = "a job does not run after its last attempt, unless it is revived"
	failuresCount   rule = "each failed attempt counts"
	nothingElse     rule = "only failed attempts count, and losses after the first two"
	waitsItsDelay   rule = "a job is not tried again before it is due"
	diesNoEarlier   rule = "a job is dead only after its last attempt"
	isListed        rule = "a job is listed after its last attempt"
	runsWhenRevived rule = "a revived job runs again"
)

const (
	freeLosses = 2

	// travelTime covers two round trips on the slowest link. Two are needed because a worker answers a dead or
	// discarded job only after it has the receipt for its notice.
	travelTime = 2 * time.Second

	// retryTime is the longest pause before a call of the store, or a refused notice, is repeated.
	retryTime = 30 * time.Second
)

// poolBreaches applies the rules for pools to a job. It requires mu.
func (w *world) poolBreaches(j *job) (all []breach) {
	limit := j.stream.worker.maxAttempts
	for i, h := range j.handlings {
		for _, earlier := range j.handlings[:i] {
			if r := j.forbids(earlier, h); r != "" {
				all = append(all, breach{rule: r, job: j, earlier: earlier, later: h})
			}
		}
		if h.attempt > min(limit, 1+w.mayHaveCounted(j, h.began)) {
			all = append(all, breach{rule: nothingElse, job: j})
		}
	}
	for _, l := range j.listings {
		if w.mayHaveCounted(j, l.at) < limit {
			all = append(all, breach{rule: diesNoEarlier, job: j})
		}
		if l.isRevived() && !j.hasMovedSince(l.at) && !j.isLate(time.Now()) && len(j.finals()) == 0 {
			all = append(all, breach{rule: runsWhenRevived, job: j})
		}
	}
	if n := len(j.handlings); n > 0 && j.handlings[n-1].wasLastAttempt() && !j.hasMovedSince(j.handlings[n-1].began) {
		all = append(all, breach{rule: isListed, job: j, earlier: j.handlings[n-1]})
	}
	hasResult := slices.ContainsFunc(w.results(j), func(r report) bool { return r.err != nil || r.status == client.Read })
	// The method breaches finds the other lost jobs.
	if len(j.listings) > 0 && j.ended(done) && !j.unsealed && j.lastAccepted() != nil && !hasResult {
		all = append(all, breach{rule: notLost, job: j})
	}
	return all
}

// forbids returns the rule that is broken if the job runs in h after it has run in earlier, or "".
func (j *job) forbids(earlier, h *handling) rule {
	isRevived := slices.ContainsFunc(j.listings, func(l *listing) bool {
		return l.revives && l.at.before(h.began) && (l.ended.number == 0 || earlier.began.before(l.ended))
	})
	switch {
	case earlier.ended.number == 0 || h.began.before(earlier.ended):
		return oneAtATime
	case earlier.result.isFinal():
		return staysFinished
	case isRevived:
	case earlier.wasLastAttempt():
		return staysDead
	case h.attempt < earlier.attempt, h.attempt == earlier.attempt && earlier.result.isFailure():
		return failuresCount
	case h.began.time.Sub(earlier.ended.time) < earlier.pause():
		return waitsItsDelay
	}
	return ""
}

// pause returns how long a job must wait after a handling.
func (h *handling) pause() time.Duration {
	switch h.result {
	case later:
		return time.Minute
	case retried:
		return h.delay
	}
	return time.Second << (2 * (h.attempt - 1))
}

// earliestHandover returns the earliest moment at which the relay can have read the job for the handling h. That may
// be long before h began if the worker has MayRepeat, or if the relay's store was failing.
func (w *world) earliestHandover(h *handling) moment {
	wasFailing := w.count(h.job.poolRelays(), h.began.time.Add(-retryTime), h.began.time, storeFails) > 0
	if k := h.job.stream.worker; k.mayRepeat > k.handlers || wasFailing {
		return h.job.calls[0].began
	}
	return h.began
}

func (h *handling) hasFailed() bool { return h.ended.number > 0 && h.result.isFailure() }

func (h *handling) wasLastAttempt() bool {
	return h.hasFailed() && h.attempt == h.job.stream.worker.maxAttempts
}

func (h *handling) needsNotice() bool { return h.result == discarded || h.wasLastAttempt() }

// hasMovedSince reports whether a job has run or was listed after a moment.
func (j *job) hasMovedSince(m moment) bool {
	return slices.ContainsFunc(j.handlings, func(h *handling) bool { return m.before(h.began) }) ||
		slices.ContainsFunc(j.listings, func(l *listing) bool { return m.before(l.at) })
}

// mayHaveCounted returns the highest number of attempts that the relay can have counted for a job before a moment.
func (w *world) mayHaveCounted(j *job, at moment) (attempts int) {
	since := j.calls[0].began
	for _, l := range j.listings {
		if l.isRevived() && l.ended.time.Add(travelTime).Before(at.time) {
			since = l.at
		}
	}
	for _, h := range j.handlings {
		if h.hasFailed() && since.before(h.ended) && h.ended.before(at) {
			attempts++
		}
	}
	losses := w.count(j.pool(), since.time.Add(-travelTime), at.time, crashes, linkCut, linkStalls, storeFails)
	return attempts + max(losses-freeLosses, 0)
}

// mayBeDead reports whether a worker can have given a job up before a moment.
func (w *world) mayBeDead(j *job, at moment) bool {
	return w.hasPools && (len(j.listings) > 0 || w.mayHaveCounted(j, at) >= j.stream.worker.maxAttempts)
}

// poolRelays returns the names of the relays that a job's workers use.
func (j *job) poolRelays() (names []string) {
	k := j.stream.worker
	for _, h := range k.world.hosts {
		if h.member != nil || h == k.devices[0].home {
			names = append(names, h.name)
		}
	}
	return names
}

func (j *job) pool() []string { return slices.Concat(j.worker(), j.poolRelays()) }

// count returns how many periods of the given kinds the parties in who have had between two times.
func (w *world) count(who []string, from, until time.Time, kinds ...periodKind) (n int) {
	for _, p := range w.periods {
		if p.overlaps(from, until) && slices.Contains(who, p.who) && slices.Contains(kinds, p.kind) {
			n++
		}
	}
	return n
}

func (p *period) overlaps(from, until time.Time) bool {
	return !p.began.time.After(until) && (p.ended.number == 0 || !p.ended.time.Before(from))
}

// wasCutOff reports whether a fault has ended or frozen a handler's connection before a time.
func (w *world) wasCutOff(h *handling, until time.Time) bool {
	from, r := h.began.time.Add(-travelTime), h.run
	wasRunning := h.ended.number == 0 || !h.ended.time.Before(r.ended.time)
	isAbrupt := r.ending == crash || wasRunning && (r.ending == closed || r.leftHandlers)
	return isAbrupt && !r.ended.time.After(until) ||
		w.count([]string{r.program.name}, from, until, linkCut, linkStalls) > 0 ||
		w.count(h.job.poolRelays(), from, until, relayDown) > 0 ||
		w.layout == aCluster && w.count(h.job.poolRelays(), from, until, storeFails) > 0
}

// recordedBy returns the latest time by which the relay has written a handler's result, unless the worker is cut off first.
func (w *world) recordedBy(h *handling) time.Time {
	until, relays := h.ended.time.Add(travelTime), h.job.poolRelays()
	if h.needsNotice() {
		relays = append(relays, h.job.relays()...)
	}
	for _, p := range w.periods {
		isOutage := p.kind == storeFails && slices.Contains(relays, p.who)
		// Any relay of a mesh may be asked where the notice's recipient is.
		holdsNotice := p.kind == relayDown && w.layout == aMesh && h.needsNotice()
		if (isOutage || holdsNotice) && p.overlaps(h.ended.time.Add(-retryTime), until) {
			until = slices.MaxFunc([]time.Time{until, p.ended.time.Add(retryTime + travelTime)}, time.Time.Compare)
		}
	}
	return until
}

// wasSentSince reports whether a job's sender may have put it into the inbox after a moment.
func (w *world) wasSentSince(j *job, m moment) bool {
	all := w.transmissions[j.id]
	return len(all) > 1 && slices.ContainsFunc(all, func(t *transmission) bool {
		return t.answered.number == 0 || m.before(t.answered)
	})
}

// wasRevokedAndRepeated reports whether a job's sender was told that the relay had dropped it, and has sent it again before the
// result of a handling was written.
func (w *world) wasRevokedAndRepeated(h *handling) bool {
	for _, r := range w.results(h.job) {
		hasExpired := errors.Is(r.err, client.ErrUnread) || errors.Is(r.err, client.ErrDeadline)
		isDropped := r.hook == "Revoked" && (hasExpired || errors.Is(r.err, client.ErrQuota))
		for _, c := range h.job.calls {
			if isDropped && r.at.before(c.began) && (h.ended.number == 0 || c.began.time.Before(w.recordedBy(h))) {
				return true
			}
		}
	}
	return false
}

var repeatRules = []rule{staysFinished, staysDead, failuresCount, waitsItsDelay}

// poolExceptions lists everything that pools.md and the contract in services.md allow in spite of the rules for pools.
var poolExceptions = []exception{
	{
		"a worker has crashed, was closed or was cut off while it had a job",
		[]rule{oneAtATime}, func(w *world, b breach) bool { return w.wasCutOff(b.earlier, b.later.began.time) },
	},
	{
		"a worker has crashed, was closed or was cut off before the relay had written its result",
		repeatRules, func(w *world, b breach) bool { return w.wasCutOff(b.earlier, w.recordedBy(b.earlier)) },
	},
	{
		"a worker has ended while the notice about a discarded or dead job was failing",
		[]rule{staysFinished, staysDead}, func(w *world, b breach) bool {
			h, until := b.earlier, w.recordedBy(b.earlier)
			hasFailed := until.After(h.ended.time.Add(travelTime))
			return h.needsNotice() && hasFailed && h.run.ending != "" && h.run.ended.time.Before(until)
		},
	},
	{
		"a worker has begun a job after it was cut off, which it could not know yet",
		append([]rule{oneAtATime}, repeatRules...), func(w *world, b breach) bool {
			return w.count([]string{b.later.run.program.name}, b.later.began.time, b.later.began.time, linkStalls) > 0
		},
	},
	{
		"a relay in memory has restarted, and forgotten the pool",
		append([]rule{isListed, runsWhenRevived}, repeatRules...), func(w *world, b breach) bool {
			from, until := b.job.calls[0].began.time, time.Now()
			if b.later != nil {
				from, until = b.earlier.began.time, b.later.began.time
			}
			return w.layout == inMemory && w.count(b.job.poolRelays(), from, until, relayDown) > 0
		},
	},
	{
		"the repeat of a dead job is a new job",
		[]rule{staysDead, failuresCount, waitsItsDelay}, func(w *world, b breach) bool {
			movers := append(b.job.relays(), "the mesh")
			hasMovedTwice := w.layout == aMesh && w.since(b.job, movers, linkCut, relayDown, storeFails)
			return w.mayBeDead(b.job, b.later.began) && (w.wasSentSince(b.job, b.earlier.ended) || hasMovedTwice)
		},
	},
	{
		"a job has expired or was evicted",
		[]rule{isListed, runsWhenRevived, staysDead, failuresCount, waitsItsDelay}, func(w *world, b breach) bool {
			mayBeGone := w.mayVanish() || b.job.isLate(time.Now())
			return mayBeGone && (b.later == nil || w.wasSentSince(b.job, w.earliestHandover(b.earlier)))
		},
	},
	{
		"in a cluster, a job has expired or was evicted while it ran, and its repeat has gone to another node",
		[]rule{oneAtATime, staysFinished}, func(w *world, b breach) bool {
			return w.layout == aCluster && b.earlier.host != b.later.host && w.wasRevokedAndRepeated(b.earlier)
		},
	},
}
