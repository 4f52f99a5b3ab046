//go:build long || medium

package groups

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/sim"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// A person is an identity with one or two devices.
type person struct {
	name    string
	key     crypto.PublicKey
	devices []*device

	hesitation time.Duration // how long the person waits before accepting an invitation
}

// forEver is the hesitation of somebody who leaves invitations open, and so joins only by links.
const forEver = 1000 * time.Hour

// A device is a program with a client, which is started again and again.
type device struct {
	world    *world
	person   *person
	name     string
	config   client.Config
	network  *relaytest.Network
	delay    relaytest.Faults
	store    inbox.State   // may be nil
	pace     time.Duration // how long it takes for each entry or publication that it reads
	buffer   []client.SubscribeOption
	faulting sync.Mutex
	slowing  sync.Mutex
	running  atomic.Pointer[run] // nil unless one takes new work

	// These are guarded by record.mu. The device keeps them across restarts.
	cursor history.Cursor
	read   []reading
}

// A run is the time from a device's start to its end.
type run struct {
	*device
	client *client.Client
	group  *client.Group
	ctx    context.Context
	cancel context.CancelFunc
	ending atomic.Pointer[ending] // nil while it runs

	// These are nil until the run has opened them.
	log       atomic.Pointer[history.Log]
	room      atomic.Pointer[client.Room]
	groupRoom atomic.Pointer[client.Room]
}

type ending string

const (
	crash    ending = "crashes"
	closed   ending = "is closed"
	shutDown ending = "shuts down"
)

func (w *world) addPerson(number int) {
	identity := testenv.NumberedIdentity(byte(1 + number))
	p := &person{name: []string{"olga", "ann", "bob", "cat", "dan"}[number], key: identity.Public()}
	if number > 0 {
		p.hesitation = sim.Pick(w.dice, 0, 0, 0, 20*time.Second, forEver)
	}
	count := sim.Pick(w.dice, 1, 1, 2)
	for i := range count {
		d := &device{world: w, person: p, name: fmt.Sprint(p.name, i)}
		// The first device needs a Store, since it creates the group in an earlier run.
		if len(w.devices) == 0 || !w.dice.OneIn(5) {
			d.store = inbox.NewMemoryState(nil)
		} else {
			w.Note("%s has no store", d.name)
		}
		d.network, d.delay = sim.NewNetwork(w.t, w.dice)
		d.pace = sim.Pick(w.dice, 0, 0, 300*time.Millisecond)
		if w.dice.OneIn(3) {
			d.buffer = []client.SubscribeOption{client.Buffer(8)}
		}
		d.config = client.Config{
			Identity: identity, Dial: d.network.Dialer(w.dialer(p.key)), StartOffline: true, Logger: w.Logger(d.name),
			SharedIdentity: count > 1, AcceptGroup: p.accept,
		}
		p.devices = append(p.devices, d)
		w.devices = append(w.devices, d)
	}
	w.people = append(w.people, p)
	w.Note("%s (%x) has %d devices, and accepts after %v", p.name, p.key[:4], count, p.hesitation)
}

func (p *person) accept(ctx context.Context, _ client.Invitation) bool {
	return sleep(ctx, p.hesitation)
}

// sleep reports whether d has passed before ctx was done.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

func (d *device) current() *run { return d.running.Load() }

func (d *device) start() {
	w := d.world
	w.Note("%s starts", d.name)
	r := &run{device: d}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	config := d.config
	if d.store != nil {
		config.Store = sim.MortalStore{State: d.store, IsDead: func() bool { return r.ctx.Err() != nil || r.hasCrashed() }}
	}
	var err error
	r.client, err = client.New(r.ctx, &config)
	if err != nil {
		w.t.Errorf("%s cannot start: %v", d.name, err)
		return
	}
	r.group = w.groupOf(r.client)
	d.running.Store(r)
	w.background.Go(r.followGroup)
	w.background.Go(func() { r.subscribe("state/#") })
	w.background.Go(r.joinRoom)
	w.background.Go(r.resumeJoins)
}

func (r *run) hasEnded() bool { return r.ending.Load() != nil }

func (r *run) hasCrashed() bool { return r.hasEnded() && *r.ending.Load() == crash }

func (d *device) stop(how ending) {
	r := d.running.Swap(nil)
	if r == nil {
		return
	}
	if err := r.client.Err(); err != nil {
		d.world.t.Errorf("the client of %s has ended by itself: %v", d.name, err)
	}
	r.ending.Store(&how)
	switch how {
	case crash:
		defer sim.Unplug(d.network)()
	case shutDown:
		ctx, cancel := context.WithTimeout(r.ctx, 30*time.Second)
		defer cancel()
		_ = r.client.Shutdown(ctx)
	}
	_ = r.client.Close()
	r.cancel()
}

// within returns a context for a call of the run, which ends with the run or, unless d is zero, after d.
func (r *run) within(d time.Duration) (context.Context, context.CancelFunc) {
	if d == 0 {
		return context.WithCancel(r.ctx)
	}
	return context.WithTimeout(r.ctx, d)
}
