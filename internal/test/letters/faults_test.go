//go:build long || medium

package letters

import (
	"context"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv/faulty"
	"github.com/sotto-relay/sotto/internal/testenv/sim"
)

// faultyTime is for how long faults begin. The producers take about as long if nothing holds them up.
const faultyTime = 3 * time.Minute

// A fault returns when it is over. It gets the lock of what it affects, so that this has only one such fault at a time.
type fault struct {
	lock  *sync.Mutex
	cause func()
}

// causeFaults causes some kinds of faults, which may overlap, and returns when all are over. Some come at random times, and
// others just before a handler returns something other than nil, which few would hit by chance.
func (w *world) causeFaults() {
	kinds := []func(*program) fault{
		w.cutLink, w.cutLink, w.stallLink, w.failRelayStore, w.failRelayStore, w.failClientStore,
		w.restartProgram, w.restartProgram, w.restartRelay, w.claimRole, w.loseStore, w.interruptSend, w.upgradeProgram,
	}
	if w.hasPools {
		kinds = append(kinds, w.crashRelay)
	}
	kinds = slices.DeleteFunc(kinds, func(func(*program) fault) bool { return w.dice.OneIn(2) })
	pause := sim.Pick(w.dice, 3*time.Second, 10*time.Second, 30*time.Second)
	var running sync.WaitGroup
	for start := time.Now(); time.Since(start) < faultyTime && len(kinds) > 0; {
		victim := sim.Pick(w.dice, w.programs...)
		select {
		case <-time.After(time.Duration(w.dice.Int64N(int64(2 * pause)))):
		case victim = <-w.exposed:
		}
		synctest.Wait()
		f := sim.Pick(w.dice, kinds...)(victim)
		if f.cause != nil && f.lock.TryLock() {
			running.Go(func() {
				defer f.lock.Unlock()
				f.cause()
			})
		}
	}
	running.Wait()
	w.Note("the faults are over")
}

// hostNear prefers the program's own relay.
func (w *world) hostNear(p *program) *host {
	return sim.Pick(w.dice, p.home, sim.Pick(w.dice, w.hosts...))
}

func (w *world) duration() time.Duration {
	return sim.Pick(w.dice, 0, 100*time.Millisecond, 100*time.Millisecond, 5*time.Second, 5*time.Second, 20*time.Second, 3*time.Minute)
}

func (w *world) cutLink(p *program) fault {
	name, network := "the mesh", w.meshLinks
	if w.layout != aMesh || !w.dice.OneIn(3) {
		name, network = p.name, p.network
	}
	return fault{new(sync.Mutex), func() {
		w.Note("the link of %s is cut", name)
		defer w.during(linkCut, name)()
		network.Cut()
	}}
}

// stallLink loses what is written in the last moments of a connection.
func (w *world) stallLink(p *program) fault {
	d := min(w.duration(), 20*time.Second)
	return fault{new(sync.Mutex), func() {
		w.Note("the link of %s stalls for %v", p.name, d)
		defer w.during(linkStalls, p.name)()
		if d > 10*time.Second {
			defer w.during(longSilence, p.name)()
		}
		resume := p.network.Suspend()
		time.Sleep(d)
		p.network.Cut()
		resume()
	}}
}

func (w *world) failRelayStore(p *program) fault {
	h, d, mode := w.hostNear(p), w.duration(), sim.Pick(w.dice, faulty.Once, faulty.Once, faulty.AfterEffect)
	if w.layout == inMemory {
		return fault{}
	}
	return fault{&h.faulting, func() {
		w.Note("the store of %s fails for %v (%s)", h.name, d, mode)
		defer w.during(storeFails, h.name)()
		if h.member == nil && mode == faulty.AfterEffect {
			defer w.during(storeMisreports, h.name)()
		}
		if h.member == nil {
			h.outage.Last(d, mode)
			return
		}
		h.member.Disconnect()
		time.Sleep(d)
		h.member.Reconnect()
	}}
}

func (w *world) failClientStore(p *program) fault {
	d, mode := min(w.duration(), 20*time.Second), sim.Pick(w.dice, faulty.Once, faulty.AfterEffect)
	if !p.hasStore {
		return fault{}
	}
	return fault{&p.faulting, func() {
		w.Note("the store of %s fails for %v (%s)", p.name, d, mode)
		defer w.during(storeFails, p.name)()
		p.outage.Last(d, mode)
	}}
}

func (w *world) restartProgram(p *program) fault {
	return p.restart(sim.Pick(w.dice, crash, closed, shutDown), w.duration())
}

func (p *program) restart(how ending, d time.Duration) fault {
	return fault{&p.faulting, func() {
		p.stop(how)
		time.Sleep(d)
		p.start()
	}}
}

// interruptSend stalls a producer's link just before a Send that waits, and ends the producer soon afterwards.
func (w *world) interruptSend(*program) fault {
	p := sim.Pick(w.dice, w.producers...)
	how, delay := sim.Pick(w.dice, crash, closed), sim.Pick(w.dice, writeDelay/2, 3*writeDelay/2)
	return fault{&p.faulting, func() {
		stalled := make(chan func(), 1)
		select {
		case p.beforeSend <- func() { stalled <- p.network.Suspend() }:
		case <-time.After(20 * time.Second):
			return
		}
		resume := <-stalled
		w.Note("the link of %s stalls", p.name)
		time.Sleep(delay)
		p.stop(how)
		p.network.Cut()
		resume()
		p.start()
	}}
}

func (w *world) loseStore(p *program) fault {
	d := w.duration()
	if p.work == nil || !p.hasStore || !w.dice.OneIn(3) {
		return fault{}
	}
	return fault{&p.faulting, func() {
		p.stop(crash)
		w.Note("%s loses its store", p.name)
		w.during(storeLost, p.name)()
		p.store = faulty.NewState(p.outage, p.name)
		time.Sleep(d)
		p.start()
	}}
}

func (w *world) restartRelay(p *program) fault {
	return w.hostNear(p).restart(w.dice.OneIn(2), min(w.duration(), 20*time.Second))
}

func (h *host) restart(gracefully bool, d time.Duration) fault {
	w := h.world
	return fault{&h.faulting, func() {
		w.Note("%s stops for %v; gracefully: %v", h.name, d, gracefully)
		defer w.during(relayDown, h.name)()
		if !gracefully {
			w.during(crashes, h.name)()
		}
		h.Stop(gracefully)
		time.Sleep(d)
		h.start()
	}}
}

func (w *world) claimRole(*program) fault {
	worker := sim.Pick(w.dice, w.workers...)
	p := sim.Pick(w.dice, worker.devices...)
	run := p.current()
	if len(worker.devices) == 1 || run == nil {
		return fault{}
	}
	return fault{new(sync.Mutex), func() {
		w.Note("%s claims the role", p.name)
		ctx, cancel := context.WithTimeout(run.ctx, 10*time.Second)
		defer cancel()
		_ = run.client.ClaimPrimary(ctx)
	}}
}
