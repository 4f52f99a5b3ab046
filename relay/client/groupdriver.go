package client

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// storeRetry is how long a group rests after its state could not be stored.
const storeRetry = 10 * time.Second

var errNewEpoch = errors.New("client: the group has changed while a request to join was being handled; try again")

// A groupDriver feeds events to the machines of a Client's groups, stores their states, and then has their
// effects performed. It makes no decisions of its own, and is safe for concurrent use.
type groupDriver struct {
	life      *lifetime
	secondary bool
	logger    *slog.Logger
	clock     *relayClock
	stored    *store.Groups
	table     *groupTable
	tasks     *taskGroup
	rosters   *rosterService
	mail      *groupMailer
	consent   *groupConsent
	departed  func(n groupName, from uint32, s *groups.State) // see linkDesk.departed

	// stepping is the lock of the fields below. It is held while waiting for the Store, but never for the relay.
	stepping chan struct{}
	running  map[logs.Group]*runningGroup
	env      groups.Env
	link     *exchange.Link // while env.Status is Online
	token    int            // the last one used
	after    []func()       // to call once the lock is released
}

// A runningGroup is a machine with what it waits for.
type runningGroup struct {
	groups.Machine
	address logs.Group
	pending map[int]func(groups.Done) // by token
	timer   *time.Timer               // may be nil
	adding  map[crypto.PublicKey]bool // new keys that the Client adds, until they are told

	admitting *admission // may be nil

	handlers atomic.Int32 // that are in call, and so wait for the group's letters to be queued
}

// An admission is a call of Add that must not follow a removal, as it would if it were repeated after one.
type admission struct {
	token int
	key   crypto.PublicKey
	epoch uint32
}

func (g *runningGroup) name() groupName { return groupName{g.Owner, g.ID} }

// takeNewcomers returns the keys that the letters tell of being added.
func (g *runningGroup) takeNewcomers(letters []groups.Letter) map[crypto.PublicKey]bool {
	newcomers := make(map[crypto.PublicKey]bool)
	for _, l := range letters {
		if g.adding[l.Peer] && (l.Kind == groups.KeyLetter || l.Kind == groups.RosterLetter || l.Kind == groups.ChangedSignal) {
			newcomers[l.Peer] = true
			delete(g.adding, l.Peer)
		}
	}
	return newcomers
}

// locked calls f under the lock, unless ctx or the Client has ended.
func (d *groupDriver) locked(ctx context.Context, f func()) error {
	unlock, err := acquire(ctx, d.stepping)
	if err != nil {
		return cmp.Or(d.life.reason(), err)
	}
	if err = d.life.reason(); err == nil {
		f()
	}
	after := d.after
	d.after = nil
	unlock()
	for _, f := range after {
		f()
	}
	return err
}

// group returns the machine for an address. n is zero if the name is unknown.
func (d *groupDriver) group(address logs.Group, n groupName) *runningGroup {
	g := d.running[address]
	if g == nil {
		g = &runningGroup{address: address, pending: make(map[int]func(groups.Done)), adding: make(map[crypto.PublicKey]bool)}
		g.Self, g.Secondary, g.State = d.table.self, d.secondary, d.table.get(n).State
		d.running[address] = g
	}
	if n != (groupName{}) {
		g.Owner, g.ID = n.owner, n.id
	}
	return g
}

// step feeds an event to a machine. The caller holds the lock.
func (d *groupDriver) step(g *runningGroup, e groups.Event) {
	if d.running[g.address] != g {
		return // it was discarded while this event was on its way
	}
	d.env.Now, d.env.RelayNow = d.table.now().UnixMilli(), d.clock.millis()
	before, wasLeaving := g.State, g.IsRemovingLeaver()
	out := g.Step(d.env, e)
	for _, effect := range out.Effects { // a quick decision is stored before the invitation is acknowledged
		if ask, ok := effect.(groups.Decide); ok {
			if accept, ok := d.consent.decide(Invitation{g.Owner, g.ID, ask.Inviter}, d.later, d.answer(g)); ok {
				more := g.Step(d.env, groups.Decided{Accept: accept})
				out = groups.Output{Store: out.Store || more.Store, Effects: slices.Concat(out.Effects, more.Effects), Wake: more.Wake}
			}
		}
	}
	if out.Store {
		if err := d.store(d.life, g.name(), g.State); err != nil {
			d.restart(g, err)
			return
		}
	}
	if wasLeaving && isCommit(e) && g.State.Epoch() > before.Epoch() && (g.State.Roster == nil || g.State.Roster.Signer == g.Self) {
		d.departed(g.name(), before.Epoch(), g.State)
	}
	if g.State != nil {
		var synced *exchange.Link
		if g.InSync() {
			synced = d.link
		}
		d.table.show(g.name(), g.State, g.Holding(), synced)
	}
	for _, effect := range out.Effects {
		d.perform(g, effect)
	}
	if g.timer != nil {
		g.timer.Stop()
	}
	if out.Wake != 0 {
		d.wake(g, time.Duration(out.Wake-d.env.Now)*time.Millisecond)
	} else if g.State == nil && g.IsIdle() {
		delete(d.running, g.address)
	}
}

// isCommit reports whether an event can complete a change of the Client's own.
func isCommit(e groups.Event) bool {
	switch e.(type) {
	case groups.Signed, groups.Submitted:
		return true
	}
	return false
}

func (d *groupDriver) store(ctx context.Context, n groupName, s *groups.State) error {
	ctx, cancel := context.WithTimeout(ctx, store.Timeout)
	defer cancel()
	return d.stored.Put(ctx, n.owner, n.id, s)
}

// restart replaces a machine whose state could not be stored, as a crash would.
func (d *groupDriver) restart(g *runningGroup, err error) {
	for _, done := range g.pending {
		d.later(func() { done(groups.Done{Err: cmp.Or(d.life.reason(), err)}) })
	}
	if len(g.pending) == 0 {
		d.report(err)
	}
	delete(d.running, g.address)
	if v := d.table.get(g.name()); v.State != nil {
		d.table.show(g.name(), v.State, v.holding, nil)
		d.wake(d.group(g.address, g.name()), storeRetry)
	}
}

func (d *groupDriver) wake(g *runningGroup, after time.Duration) {
	g.timer = time.AfterFunc(after, func() { d.answer(g)(groups.Tick{}) })
}

// answer returns a function that feeds an event to a machine. It takes the lock.
func (d *groupDriver) answer(g *runningGroup) func(groups.Event) {
	return func(e groups.Event) { _ = d.locked(d.life, func() { d.step(g, e) }) }
}

// later defers a call, which may run the application's code, until the lock is released.
func (d *groupDriver) later(f func()) { d.after = append(d.after, f) }

// perform starts an effect. The caller holds the lock.
func (d *groupDriver) perform(g *runningGroup, effect groups.Effect) {
	link, n, answer := d.link, g.name(), d.answer(g)
	switch e := effect.(type) {
	case groups.Fetch:
		d.tasks.start(func() { answer(d.rosters.fetch(link, g.address, e)) })
	case groups.Sign:
		if a := g.admitting; a != nil && g.pending[a.token] != nil && a.epoch != e.Draft.Epoch && slices.Contains(e.Renew, a.key) {
			d.tasks.start(func() { answer(groups.Signed{Err: errNewEpoch}) })
			return
		}
		for _, key := range e.Renew {
			if !g.State.Has(key) {
				g.adding[key] = true
			}
		}
		d.tasks.start(func() { answer(d.rosters.sign(d.life, e)) })
	case groups.Submit:
		d.tasks.start(func() { answer(groups.Submitted{Err: submitRoster(link, e.Roster, e.Repair)}) })
	case groups.Send:
		newcomers := g.takeNewcomers(e.Letters)
		d.tasks.start(func() {
			failures := d.mail.send(withHandlers(d.life, &g.handlers), n, e.Letters, newcomers)
			_ = d.locked(d.life, func() {
				for _, f := range failures {
					if newcomers[f.Peer] { // the next attempt has to cause the push
						g.adding[f.Peer] = true
					}
				}
				d.step(g, groups.Sent{Failures: failures})
			})
		})
	case groups.Done:
		if done := g.pending[e.Token]; done != nil {
			delete(g.pending, e.Token)
			d.later(func() { done(e) })
		}
	case groups.Report:
		d.report(e.Err)
	}
}

// report logs an error of background work.
func (d *groupDriver) report(err error) {
	if err != nil && d.life.reason() == nil && !errors.Is(err, exchange.ErrDisconnected) && !errors.Is(err, ErrRemoved) {
		d.logger.Warn("client: could not bring a group up to date", "err", err)
	}
}

// request feeds a machine an event that ends with Done. The caller holds the lock.
func (d *groupDriver) request(g *runningGroup, event func(token int) groups.Event, done func(groups.Done)) (token int) {
	d.token++
	token, g.pending[d.token] = d.token, done
	d.step(g, event(token))
	return token
}

// call runs an operation to its end. The error includes those of members that could not be told.
func (d *groupDriver) call(ctx context.Context, n groupName, op groups.Op, keys []crypto.PublicKey) error {
	return d.callWith(ctx, n, op, keys, nil)
}

// admit adds a key, but fails with errNewEpoch unless the group is still in an epoch. Its calls must not overlap.
func (d *groupDriver) admit(ctx context.Context, n groupName, key crypto.PublicKey, epoch uint32) error {
	return d.callWith(ctx, n, groups.Add, []crypto.PublicKey{key}, &admission{key: key, epoch: epoch})
}

func (d *groupDriver) callWith(ctx context.Context, n groupName, op groups.Op, keys []crypto.PublicKey, a *admission) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	defer d.consent.grant(n)()
	var g *runningGroup
	var token int
	result, fromHandler := make(chan groups.Done, 1), inHandler(ctx)
	err := d.locked(ctx, func() {
		if g = d.group(n.address(), n); g.IsDeciding() {
			d.step(g, groups.Decided{Accept: true})
			g = d.group(n.address(), n)
		}
		if fromHandler {
			g.handlers.Add(1)
		}
		call := func(token int) groups.Event {
			if a != nil {
				a.token, g.admitting = token, a
			}
			return groups.Call{Token: token, Op: op, Keys: slices.Clone(keys)}
		}
		token = d.request(g, call, func(done groups.Done) { result <- done })
	})
	if err != nil {
		return err
	}
	if fromHandler {
		defer g.handlers.Add(-1)
	}
	select {
	case done := <-result:
		return errorOf(done)
	case <-d.life.Done():
		return d.life.reason()
	case <-ctx.Done():
	}
	d.tasks.start(func() {
		_ = d.locked(d.life, func() {
			delete(g.pending, token)
			d.step(g, groups.Cancel{Token: token})
		})
	})
	return ctx.Err()
}

func errorOf(done groups.Done) error {
	var all []error
	for _, f := range done.Failures {
		all = append(all, f.Err)
	}
	return cmp.Or(done.Err, errors.Join(all...))
}

// prompt reports a member that writes under an old key, or with the Client's own key, that it cannot open
// a publication. It does so once in an epoch, and does not block.
func (d *groupDriver) prompt(n groupName, v *groupView, who crypto.PublicKey) {
	if !v.IsJoined() || who != d.table.self && !(v.IsAdmin(d.table.self) && v.Has(who)) {
		return
	} else if _, again := v.prompted.LoadOrStore(who, true); again {
		return
	}
	var e groups.Event = groups.Outdated{Member: who}
	if who == d.table.self {
		e = groups.Late{}
	}
	d.tasks.start(func() { d.feed(n, e) })
}

func (d *groupDriver) feed(n groupName, e groups.Event) {
	_ = d.locked(d.life, func() { d.step(d.group(n.address(), n), e) })
}

// editRetained stores the result of edit, which may modify its argument, as a known group's retained names.
func (d *groupDriver) editRetained(ctx context.Context, n groupName, edit func([]retainedName) []retainedName) (err error) {
	ended := d.locked(ctx, func() {
		g, v := d.group(n.address(), n), d.table.get(n)
		next := *g.State
		next.Retained = edit(slices.Clone(next.Retained))
		if err = d.store(ctx, n, &next); err == nil {
			g.State = &next
			d.table.show(n, &next, v.holding, v.synced)
		}
	})
	return cmp.Or(ended, err)
}

// update changes the Env, and tells all machines. change returns false if there is nothing to tell.
func (d *groupDriver) update(change func() bool) {
	_ = d.locked(d.life, func() {
		if change() {
			for _, g := range slices.Collect(maps.Values(d.running)) {
				d.step(g, groups.Tick{})
			}
		}
	})
}

// stopTimers is called after the Client has ended.
func (d *groupDriver) stopTimers() {
	d.stepping <- struct{}{}
	defer func() { <-d.stepping }()
	for _, g := range d.running {
		if g.timer != nil {
			g.timer.Stop()
		}
	}
}
