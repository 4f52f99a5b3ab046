//go:build long || medium

package letters

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv/faulty"
	"github.com/sotto-relay/sotto/internal/testenv/sim"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// A program is a process with a client, which is started again and again.
type program struct {
	world    *world
	name     string
	home     *host
	dialed   atomic.Pointer[host] // most recently
	config   client.Config
	network  *relaytest.Network
	hasStore bool
	store    inbox.State
	outage   *sim.Outage // of the store
	faulting sync.Mutex

	beforeSend chan func() // passes a fault to the next Send that waits

	work func(*run) // is called for each run, on a goroutine of its own; may be nil

	mu      sync.Mutex
	running *run // nil unless one takes new work
}

// A run is the time from a program's start to its end.
type run struct {
	program *program
	client  *client.Client
	ctx     context.Context
	cancel  context.CancelFunc

	// These are guarded by history.mu.
	ending  ending // empty while it runs
	ended   moment
	dropped map[*job]bool // the jobs that an error of Shutdown or Close has counted

	interrupted map[*call]bool // the calls that were waiting for the result of a queued letter when it ended

	leftHandlers bool // Shutdown has given up waiting for a handler
}

type ending string

const (
	crash    ending = "crashes"
	closed   ending = "is closed"
	shutDown ending = "shuts down"
)

func newProgram(w *world, name string, identity *crypto.Identity, home *host) *program {
	p := &program{world: w, name: name, home: home, network: w.newNetwork(), hasStore: !w.dice.OneIn(3), outage: new(sim.Outage)}
	p.hasStore = p.hasStore || w.durable
	p.beforeSend = make(chan func())
	p.store = faulty.NewState(p.outage, name)
	p.config = client.Config{
		Identity: identity, Dial: w.tapped(p.network.Dialer(w.dialer(p))), StartOffline: true, Logger: w.Logger(name),
		Durable: w.durable, AcceptUnsealed: w.unsealed,
	}
	w.programs = append(w.programs, p)
	return p
}

func (p *program) current() *run {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.running
}

func (p *program) start() {
	w := p.world
	w.Note("%s starts", p.name)
	r := p.newRun(p.config)
	if r == nil {
		return
	}
	p.mu.Lock()
	p.running = r
	p.mu.Unlock()
	if p.work != nil {
		w.background.Go(func() { p.work(r) })
	}
}

// newRun starts a client on the program's Store. If it cannot, it fails the test and returns nil.
func (p *program) newRun(config client.Config) *run {
	w := p.world
	r := &run{program: p, dropped: make(map[*job]bool), interrupted: make(map[*call]bool)}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	if p.hasStore {
		config.Store = sim.MortalStore{State: p.store, IsDead: func() bool { return r.ctx.Err() != nil || w.hasCrashed(r) }}
	}
	config.Trace = &client.Trace{
		Settled:      func(_ crypto.PublicKey, receipt client.Receipt, err error) { w.report(r, "Settled", receipt, err) },
		Revoked:      func(_ crypto.PublicKey, receipt client.Receipt, err error) { w.report(r, "Revoked", receipt, err) },
		Sealed:       func(_ crypto.PublicKey, id [16]byte, _ crypto.Suite) { w.sealed(id) },
		Disconnected: func(error, time.Duration) { w.during(disconnected, p.name)() },
		Primary:      func(bool) { w.during(roleChanges, p.name)() },
	}
	var err error
	r.client, err = client.New(r.ctx, &config)
	if err != nil {
		w.t.Errorf("%s cannot start: %v", p.name, err)
		return nil
	}
	return r
}

func (p *program) stop(how ending) {
	p.mu.Lock()
	r := p.running
	p.running = nil
	p.mu.Unlock()
	if r == nil {
		return
	}
	w := p.world
	if !w.ended.Load() {
		w.Note("%s %s", p.name, how)
	}
	if err := r.client.Err(); err != nil {
		w.t.Errorf("the client of %s has ended by itself: %v", p.name, err)
	}
	defer w.during(stops, p.name)()
	if p.hasStore {
		w.noteInterrupted(r)
	}
	w.endRun(r, how)
	switch how {
	case crash:
		defer w.during(crashes, p.name)()
		defer sim.Unplug(p.network)()
	case shutDown:
		ctx, cancel := context.WithTimeout(r.ctx, 30*time.Second)
		defer cancel()
		r.checkDrain("Shutdown", func() error {
			err := r.client.Shutdown(ctx)
			if incomplete, ok := errors.AsType[*client.ShutdownError](err); ok {
				w.mu.Lock()
				r.leftHandlers = incomplete.Running > 0
				w.mu.Unlock()
			}
			return err
		})
	case closed:
		r.checkDrain("Close", r.client.Close)
	}
	_ = r.client.Close()
	r.cancel()
}
