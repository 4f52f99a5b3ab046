//go:build long || medium

package groups

import (
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv/faulty"
	"github.com/sotto-relay/sotto/internal/testenv/sim"
)

// faultyTime is the period during which new faults and actions begin.
const faultyTime = 2 * time.Minute

// A fault returns when it is over. It gets the lock of what it affects, so that this has only one such fault at a time.
type fault struct {
	lock  *sync.Mutex
	cause func()
}

// causeFaults causes some kinds of faults, which may overlap, and returns when all are over. Some faults come at
// random times. Others are timed to come while a call is in progress, since few faults would hit a call by chance.
func (w *world) causeFaults() {
	kinds := []func(*device) fault{
		w.cutLink, w.stallLink, w.stallLink, w.loseReplies, w.slowLink, w.failRelayStore, w.failRelayStore,
		w.restartDevice, w.restartDevice, w.restartRelay,
	}
	kinds = slices.DeleteFunc(kinds, func(func(*device) fault) bool { return w.dice.OneIn(2) })
	pause := sim.Pick(w.dice, 3*time.Second, 10*time.Second, 30*time.Second)
	var running sync.WaitGroup
	for end := time.Now().Add(faultyTime); time.Now().Before(end); {
		victim := sim.Pick(w.dice, w.devices...)
		time.Sleep(time.Duration(w.dice.Int64N(int64(2 * pause))))
		if w.dice.OneIn(2) {
			victim = w.awaitCall(victim)
		}
		synctest.Wait()
		if len(kinds) == 0 {
			continue
		}
		f := sim.Pick(w.dice, kinds...)(victim)
		if f.lock.TryLock() {
			running.Go(func() {
				defer f.lock.Unlock()
				f.cause()
			})
		}
	}
	running.Wait()
	w.Note("the faults are over")
}

// awaitCall returns a device whose call is on its way, or the fallback if none begins soon.
func (w *world) awaitCall(fallback *device) *device {
	select {
	case d := <-w.calling:
		time.Sleep(d.delay.Delay * time.Duration(w.dice.IntN(8)) / 2)
		return d
	case <-time.After(5 * time.Second):
		return fallback
	}
}

func (w *world) duration() time.Duration {
	return sim.Pick(w.dice, 0, 100*time.Millisecond, 100*time.Millisecond, 2*time.Second, 8*time.Second, 20*time.Second, 3*time.Minute)
}

func (w *world) cutLink(d *device) fault {
	return fault{new(sync.Mutex), func() {
		w.Note("the link of %s is cut", d.name)
		d.network.Cut()
	}}
}

func (w *world) stallLink(d *device) fault {
	duration, isCut := min(w.duration(), time.Minute), w.dice.OneIn(2)
	return fault{new(sync.Mutex), func() {
		w.Note("the link of %s stalls for %v; it is then cut: %v", d.name, duration, isCut)
		resume := d.network.Suspend()
		time.Sleep(duration)
		if isCut {
			d.network.Cut()
		}
		resume()
	}}
}

// loseReplies lets a device's frames reach the relay, but not the answers to them.
func (w *world) loseReplies(d *device) fault {
	duration := min(w.duration(), 20*time.Second)
	return fault{&d.slowing, func() {
		w.Note("%s hears nothing for %v, and its link is then cut", d.name, duration)
		deaf := d.delay
		deaf.Stall = true
		d.network.Set(d.delay, deaf)
		time.Sleep(duration)
		d.network.Cut()
		d.network.Set(d.delay, d.delay)
	}}
}

func (w *world) slowLink(d *device) fault {
	return fault{&d.slowing, func() {
		w.Note("the link of %s is slow for 30s", d.name)
		slow := d.delay
		slow.Bandwidth = 50 << 10
		d.network.Set(slow, slow)
		time.Sleep(30 * time.Second)
		d.network.Set(d.delay, d.delay)
	}}
}

func (w *world) failRelayStore(*device) fault {
	h, duration, mode := sim.Pick(w.dice, w.hosts...), w.duration(), sim.Pick(w.dice, faulty.Once, faulty.Once, faulty.AfterEffect)
	return fault{&h.faulting, func() {
		w.Note("the store of %s fails for %v (%s)", h.name, duration, mode)
		if h.member == nil {
			h.outage.Last(duration, mode)
			return
		}
		h.member.Disconnect()
		time.Sleep(duration)
		h.member.Reconnect()
	}}
}

func (w *world) restartDevice(d *device) fault {
	how, duration := sim.Pick(w.dice, crash, closed, shutDown), w.duration()
	return fault{&d.faulting, func() {
		w.Note("%s %s", d.name, how)
		d.stop(how)
		time.Sleep(duration)
		d.start()
	}}
}

func (w *world) restartRelay(*device) fault {
	h, gracefully, duration := sim.Pick(w.dice, w.hosts...), w.dice.OneIn(2), min(w.duration(), 20*time.Second)
	return fault{&h.faulting, func() {
		w.Note("%s stops for %v; gracefully: %v", h.name, duration, gracefully)
		h.Stop(gracefully)
		time.Sleep(duration)
		w.startHost(h)
	}}
}
