//go:build long || medium

package letters

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/faulty"
	"github.com/sotto-relay/sotto/internal/testenv/sim"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
)

// These results occur only in a pool. With the last three, the handler never returns.
const (
	panics        result = "a panic"
	killsWorker   result = "a crash of its worker"
	closesWorker  result = "Close"
	restartsRelay result = "an orderly restart of its relay"
)

func (r result) isFailure() bool { return r == retried || r == failed || r == panics }

func (r result) isDisruption() bool {
	return r == killsWorker || r == closesWorker || r == restartsRelay
}

// hasPools chooses a third of the seeds, independently of the seeds that have unsealed letters.
func hasPools(seed uint64) bool { return (seed+seed/3)%3 == 0 }

func newPool(w *world, index int) *worker {
	d, identity := w.dice, testenv.NumberedIdentity(byte(100+index))
	k := &worker{
		world: w, name: fmt.Sprint("w", index), key: identity.Public(), handlers: sim.Pick(d, 1, 4), mayRepeat: sim.Pick(d, 1, 1, 8),
		results: []result{retried, failed, panics, later}, maxAttempts: sim.Pick(d, 1, 2, 4),
	}
	home := sim.Pick(d, w.hosts...)
	for i := range 2 + d.IntN(3) {
		p := newProgram(w, fmt.Sprint("worker", index, string(rune('a'+i))), identity, home)
		p.config.Pool = true
		p.work = k.workInPool
		k.devices = append(k.devices, p)
		w.Note("%s: store %v, %d handlers, may repeat %d, %d attempts", p.name, p.hasStore, k.handlers, k.mayRepeat, k.maxAttempts)
	}
	return k
}

// planTrouble returns the first steps for a job of a pool, which is one of among jobs. A few jobs repeat the same
// failure until they would be dead.
func (k *worker) planTrouble(d sim.Dice, among int) []step {
	switch {
	case d.OneIn(10 * among):
		return slices.Repeat([]step{{result: sim.Pick(d, failed, panics)}}, k.maxAttempts)
	case d.OneIn(40 * among):
		return slices.Repeat([]step{{result: sim.Pick(d, killsWorker, closesWorker, restartsRelay)}}, freeLosses+k.maxAttempts)
	}
	return nil
}

func (k *worker) workInPool(r *run) {
	handle := func(ctx context.Context, l *client.Letter) error { return k.handle(ctx, r, l) }
	err := r.client.Handle(r.ctx, handle,
		client.Concurrently(k.handlers), client.MayRepeat(k.mayRepeat), client.MaxAttempts(k.maxAttempts))
	if !errors.Is(err, client.ErrClosed) && r.ctx.Err() == nil {
		k.world.t.Errorf("Handle of %s has ended: %v", r.program.name, err)
	}
}

// disrupt causes the fault that a handler's result stands for, once no other fault is in the way, and waits until the
// handler is cancelled.
func (w *world) disrupt(ctx context.Context, h *handling) error {
	p := h.run.program
	f := p.restart(crash, time.Second)
	switch h.result {
	case closesWorker:
		f = p.restart(closed, time.Second)
	case restartsRelay:
		f = p.dialed.Load().restart(true, time.Second)
	}
	for ; ctx.Err() == nil && !w.ended.Load(); time.Sleep(time.Second) {
		if f.lock.TryLock() {
			w.disruptions.Go(func() {
				defer f.lock.Unlock()
				f.cause()
			})
			break
		}
	}
	<-ctx.Done()
	return ctx.Err()
}

// crashRelay stops a relay without letting it write anything more, so that it leaves its counts and leases behind.
func (w *world) crashRelay(p *program) fault {
	h, d := w.hostNear(p), min(w.duration(), 20*time.Second)
	return fault{&h.faulting, func() {
		w.Note("%s crashes for %v", h.name, d)
		defer w.during(relayDown, h.name)()
		w.during(crashes, h.name)()
		if h.member != nil {
			h.member.Disconnect()
			h.Stop(false)
			h.member.Reconnect()
		} else {
			h.outage.During(faulty.Once, func() { h.Stop(false) })
		}
		time.Sleep(d)
		h.start()
	}}
}

// A slowStore delays the calls about counts and finished jobs, so that a pool's goroutines overlap. Calls that revive or delete a
// dead job must not be delayed: a goroutine that closes their session would wait for a mutex, which stops the bubble's clock.
type slowStore struct {
	*sim.Outage
	delay time.Duration
}

const countsBucket = "pool-jobs"

// Enter implements faulty.Injector.
func (s slowStore) Enter(site faulty.Site, special ...faulty.Mode) faulty.Mode {
	isPools := site.Detail == "finished" || site.Detail == countsBucket && site.Method != "State.Delete"
	if isPools && s.delay > 0 && !bytes.Contains(debug.Stack(), []byte("(*session).Receive")) {
		time.Sleep(s.delay)
	}
	return s.Outage.Enter(site, special...)
}

// A slowNode delays the calls about counts in a cluster, which a node reads and writes while it has a job's lease.
type slowNode struct {
	*clustertest.Node
	delay time.Duration
}

func (n slowNode) State() inbox.State { return slowState{n.Node.State(), n.delay} }

type slowState struct {
	inbox.State
	delay time.Duration
}

func (s slowState) Get(ctx context.Context, bucket, key string) ([]byte, bool, error) {
	if bucket == countsBucket {
		time.Sleep(s.delay)
	}
	return s.State.Get(ctx, bucket, key)
}

func (s slowState) Put(ctx context.Context, bucket, key string, value []byte) error {
	if bucket == countsBucket {
		time.Sleep(s.delay)
	}
	return s.State.Put(ctx, bucket, key, value)
}

// A listing is the appearance of a job in DeadLetters, and what the operator has done about it.
type listing struct {
	at      moment
	revives bool // otherwise it is deleted
	ended   moment
	err     error
}

func (l *listing) isRevived() bool { return l.revives && l.ended.number > 0 && l.err == nil }

// operate revives or deletes the pool's dead jobs now and then, with the client of any worker.
func (k *worker) operate(d sim.Dice) {
	w := k.world
	for pause := sim.Pick(d, time.Second, 20*time.Second, time.Minute); !w.ended.Load(); time.Sleep(pause) {
		r := sim.Pick(d, k.devices...).current()
		if r == nil {
			continue
		}
		for dead, err := range r.client.DeadLetters(r.ctx) {
			if err != nil {
				break
			}
			l := &listing{revives: !d.OneIn(3)}
			w.beginListing(r, dead, l)
			if l.revives {
				err = r.client.Revive(r.ctx, dead)
			} else {
				err = r.client.DeleteDead(r.ctx, dead)
			}
			w.mu.Lock()
			l.ended = w.now()
			l.err = err
			w.mu.Unlock()
		}
	}
}

func (h *history) beginListing(r *run, dead *client.Letter, l *listing) {
	h.mu.Lock()
	defer h.mu.Unlock()
	j := h.identify(r, dead)
	if j == nil {
		return
	}
	if !errors.Is(dead.Cause, client.ErrAttempts) {
		h.test.Errorf("%s is dead because of: %v", j.name, dead.Cause)
	}
	h.Trace("%s is listed; revived: %v", j.name, l.revives)
	l.at = h.now()
	j.listings = append(j.listings, l)
}

// leftovers returns how many jobs the relays have for the pools, waiting or dead.
func (w *world) leftovers() (total int) {
	for _, k := range w.workers {
		n := k.devices[0].home.Node()
		if n == nil {
			return -1
		}
		waiting := relay.KeyAddress(k.key)
		for _, a := range []relay.Address{waiting, {Realm: relay.RealmDead, Name: waiting.Name}} {
			count, _, err := n.Server().Inbox.Count(context.Background(), a)
			if err != nil {
				return -1
			}
			total += count
		}
	}
	return total
}
