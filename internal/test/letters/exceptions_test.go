//go:build long || medium

package letters

import (
	"errors"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
)

// An exception allows some breaches of some rules.
type exception struct {
	name    string
	rules   []rule
	applies func(*world, breach) bool
}

// exceptions lists all that the specification allows in spite of the rules. See native.md, "What a sender may not
// hear" and "Delivery", and mesh.md, "What is not guaranteed". An entry should be no wider than the sentence there.
var exceptions = []exception{
	{
		"an expiry or eviction that the sender cannot hear",
		[]rule{notLost, callsEnd}, func(w *world, b breach) bool {
			isAway := w.since(b.job, b.job.producer(), stops, disconnected)
			isUnreported := w.since(b.job, b.job.relays(), storeMisreports)
			mayVanish := w.mayVanish() || b.job.isLate(time.Now().Add(-time.Second))
			return mayVanish && (b.job.unsealed || isAway || isUnreported)
		},
	},
	{
		"a sender has crashed without a Store, or has lost it",
		[]rule{notLost, callsEnd}, func(w *world, b breach) bool {
			run := b.job.calls[len(b.job.calls)-1].run
			if accepted := b.job.lastAccepted(); accepted != nil {
				run = accepted.run
			}
			return !run.program.hasStore && run.ending == crash || w.since(b.job, b.job.producer(), storeLost)
		},
	},
	{
		"a sender has crashed just after it sent a letter, while Send was waiting for Stored",
		[]rule{notLost}, func(w *world, b breach) bool {
			return b.call != nil && w.mayBeUnwritten(b.call)
		},
	},
	{
		"a relay in memory has restarted, and the sender has ended without a Store",
		[]rule{notLost}, func(w *world, b breach) bool {
			if b.call != nil {
				return false
			}
			run := b.job.lastAccepted().run
			return w.layout == inMemory && w.since(b.job, b.job.relays(), relayDown) && !run.program.hasStore && run.ending != ""
		},
	},
	{
		"a letter that is not sealed gets no notice",
		[]rule{callsEnd}, func(_ *world, b breach) bool {
			return b.job.unsealed && (b.job.ended(discarded) || len(b.job.listings) > 0)
		},
	},
	{
		"a secondary session has missed a notice",
		[]rule{notLost, callsEnd}, func(w *world, b breach) bool {
			needsNotice := w.needsNotice(b.job) || w.hasLostKeys(b.job)
			parties := slices.Concat(b.job.producer(), b.job.worker(), b.job.relays(), []string{"the mesh"})
			isDisturbed := w.since(b.job, parties, stops, disconnected, linkCut, relayDown, storeFails)
			return b.job.stream.producer.config.Secondary && needsNotice && isDisturbed
		},
	},
	{
		"the sender's inbox has no room for a notice",
		[]rule{notLost, callsEnd}, func(w *world, b breach) bool {
			isAway := w.since(b.job, b.job.producer(), stops, disconnected) || b.job.stream.producer.config.Secondary
			hasLeftovers := w.happened(b.job.relays(), time.Time{}, storeMisreports)
			isCutOff := w.layout == aMesh && w.since(b.job, append(b.job.relays(), "the mesh"), relayDown, linkCut)
			needsNotice := w.needsNotice(b.job) || w.hasLostKeys(b.job) // the sender may go on using the old card for ten minutes
			return w.hasSmallQuota() && needsNotice && (isAway || isCutOff || hasLeftovers)
		},
	},
	{
		"a letter that waits for Read has expired or was evicted, and is sent again after a reconnect",
		[]rule{inOrder}, func(w *world, b breach) bool {
			isPending := b.job.until == client.Read || w.layout == inMemory
			return w.mayVanish() && isPending && w.since(b.job, b.job.producer(), stops, disconnected)
		},
	},
	{
		"a sender has ended before its failing Store could erase a letter that had failed",
		[]rule{inOrder}, func(w *world, b breach) bool {
			hasFailed := slices.ContainsFunc(b.job.calls, func(c *call) bool { return c.err != nil })
			return hasFailed && w.since(b.job, b.job.producer(), storeFails) && w.since(b.job, b.job.producer(), stops)
		},
	},
	{
		"ErrLater",
		[]rule{inOrder}, func(_ *world, b breach) bool {
			return slices.ContainsFunc(b.job.handlings, func(h *handling) bool { return h.result == later })
		},
	},
	{
		"resealing",
		[]rule{inOrder}, func(w *world, b breach) bool {
			return w.sealings[b.job.id] > 1 && w.hasLostKeys(b.job)
		},
	},
	{
		"a worker has ended before it could record a letter",
		[]rule{onlyOnce}, func(w *world, b breach) bool {
			run := b.earlier.run
			if run.ending == "" {
				return false
			}
			if !run.program.hasStore || w.happened([]string{run.program.name}, b.earlier.ended.time, storeFails, storeLost) {
				return true
			}
			return (run.ending != shutDown || run.leftHandlers) && run.ended.time.Sub(b.earlier.ended.time) <= 100*time.Millisecond
		},
	},
	{
		"another device has got the role",
		[]rule{onlyOnce}, func(_ *world, b breach) bool {
			return slices.ContainsFunc(b.job.handlings, func(h *handling) bool { return h.run.program != b.earlier.run.program })
		},
	},
	{
		"a letter has expired or become unreadable at the relay after a worker got it",
		[]rule{trueResult}, func(w *world, b breach) bool {
			if errors.Is(b.err, client.ErrUnreadable) {
				return !w.hasPools && w.since(b.job, b.job.worker(), storeLost)
			}
			return errors.Is(b.err, client.ErrUnread) && w.limits.InboxTTL > 0
		},
	},
	{
		"a notice has reached a device or run of a sender that cannot know that the letter was sealed again",
		[]rule{trueResult}, func(w *world, b breach) bool {
			producer := b.job.stream.producer
			hasForgotten := !producer.hasStore && w.since(b.job, b.job.producer(), stops)
			hasForgotten = hasForgotten || w.since(b.job, b.job.producer(), storeLost)
			return errors.Is(b.err, client.ErrUnreadable) && w.sealings[b.job.id] > 1 && (producer.config.SharedIdentity || hasForgotten)
		},
	},
	{
		"in a mesh, a restart or a broken link loses a receipt",
		[]rule{notLost, callsEnd}, func(w *world, b breach) bool {
			if w.layout != aMesh {
				return false
			}
			hasRestarted := w.since(b.job, b.job.relays(), relayDown)
			if b.job.ended(done) {
				return hasRestarted
			}
			return (w.mayVanish() || b.job.lifetime > 0) && (hasRestarted || w.since(b.job, []string{"the mesh"}, linkCut))
		},
	},
	{"in a mesh, a letter that was stored on its way is overtaken", []rule{inOrder}, (*world).wasStoredOnItsWay},
	{
		"in a mesh, unreadable letters hold up resealed or fetched ones",
		[]rule{notLost, callsEnd}, func(w *world, b breach) bool {
			isResealed := w.sealings[b.job.id] > len(b.job.calls)
			hasLostStore := w.hasLostKeys(b.job)
			return hasLostStore && (isResealed || w.hasSmallQuota()) && w.wasStoredOnItsWay(b)
		},
	},
	{
		"the store has failed after it wrote a letter, which comes at the next login",
		[]rule{inOrder}, func(w *world, b breach) bool {
			return w.since(b.job, b.job.relays(), storeMisreports)
		},
	},
	{
		"a letter was reported as evicted after one device had got it, and another device went on",
		[]rule{inOrder}, func(w *world, b breach) bool {
			isEvicted := slices.ContainsFunc(w.reports[b.job.id], func(r report) bool { return errors.Is(r.err, client.ErrQuota) })
			return w.limits.DropOldest && isEvicted && b.job.finals()[0].run != b.earlier.run
		},
	},
	{
		"in a cluster or a mesh, unreadable letters leave no room for others",
		[]rule{notLost, callsEnd}, func(w *world, b breach) bool {
			hasLostStore := w.hasLostKeys(b.job)
			return (w.layout == aCluster || w.layout == aMesh) && w.hasSmallQuota() && hasLostStore && !w.wasStored(b.job)
		},
	},
	{
		"a stored letter was evicted",
		[]rule{notDropped, trueResult}, func(w *world, b breach) bool {
			return w.limits.DropOldest && errors.Is(b.err, client.ErrQuota) && w.wasStored(b.job)
		},
	},
	{
		"in a mesh, a letter was refused, and overtaken by one that was on its way",
		[]rule{inOrder}, func(w *world, b breach) bool {
			mayBeRefused := w.hasSmallQuota() || w.since(b.job, b.job.relays(), storeFails, relayDown)
			return w.layout == aMesh && mayBeRefused && w.wasOnItsWay(b.earlier.job, b.job)
		},
	},
}

func (w *world) mayVanish() bool { return w.limits.InboxTTL > 0 || w.limits.DropOldest }

func (w *world) hasSmallQuota() bool {
	return w.limits.InboxPerSender > 0 || w.limits.InboxMessages > 0 || w.limits.InboxSenderBytes > 0
}

func (w *world) wasStoredOnItsWay(b breach) bool {
	from, to := b.job.stream.producer.home, b.job.stream.worker.devices[0].home
	_, stored := from.stored.Load(b.job.id)
	return stored && from != to
}

func (w *world) needsNotice(j *job) bool {
	return j.ended(discarded) || j.isLate(time.Now()) || len(j.listings) > 0
}

// hasLostKeys reports whether a job's worker has lost a Store. The workers of a pool need no Store.
func (w *world) hasLostKeys(j *job) bool {
	return !w.hasPools && w.happened(j.worker(), time.Time{}, storeLost)
}

// relays returns those that a job passes.
func (j *job) relays() []string {
	return []string{j.stream.producer.home.name, j.stream.worker.devices[0].home.name}
}

func (j *job) producer() []string { return []string{j.stream.producer.name} }

func (j *job) worker() (names []string) {
	for _, p := range j.stream.worker.devices {
		names = append(names, p.name)
	}
	return names
}

// since reports whether one of the named has had one of these faults since a job was first sent.
func (w *world) since(j *job, who []string, kinds ...periodKind) bool {
	return w.happened(who, j.calls[0].began.time, kinds...)
}

func (w *world) happened(who []string, since time.Time, kinds ...periodKind) bool {
	return slices.ContainsFunc(w.periods, func(p *period) bool {
		isRecent := p.ended.number == 0 || !p.ended.time.Before(since)
		return isRecent && slices.Contains(who, p.who) && slices.Contains(kinds, p.kind)
	})
}
