package groupdriver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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

// A Driver feeds events to the machines of a client's groups, stores their states, and then has their effects
// performed. It is safe for concurrent use.
type Driver struct {
	Table    *Table
	Clock    *Clock
	Tasks    *Tasks
	Rosters  *RosterService
	Mail     *Mailer
	Accepted *Accepted

	cfg         *Config
	life        Lifetime
	consent     *consent
	invitations *invitationQueue
	resealer    *resealer
	listAgain   chan struct{} // listAgain has a capacity of one; see listAgainAfter.
	promoted    chan struct{} // promoted has a capacity of one; see Login.Promoted.

	// stepping is the lock of the fields below. It is held while waiting for the Store, but never for the relay.
	stepping Lock
	running  map[logs.Group]*runningGroup
	ended    map[logs.Group]Name // ended holds the names of former groups, which have a machine only while it has work.
	env      groups.Env
	conn     *exchange.Conn // conn is the connection while env.Status is Online.
	token    int            // the last one used
	after    []func()       // after holds the functions to call once the lock is released.
	caughtUp chan struct{}  // see CatchUp; may be nil
}

// New returns a Driver without groups. Load must be called next.
func New(cfg *Config) (*Driver, error) {
	own, key, err := cfg.Identity.LastingCard()
	if err != nil {
		return nil, err
	}
	clock, tasks, cards := &Clock{local: cfg.Now}, new(Tasks), &lastingCards{cfg, own, key}
	d := &Driver{
		Table: newTable(cfg), Clock: clock, Tasks: tasks,
		cfg: cfg, life: cfg.Life,
		Rosters:     &RosterService{cfg: cfg, clock: clock, cards: cards, slots: make(Lock, maxFetches)},
		Mail:        &Mailer{cfg, cards},
		consent:     &consent{cfg: cfg, granted: make(map[Name]int), open: make(map[crypto.PublicKey]int)},
		invitations: newInvitationQueue(tasks),
		listAgain:   make(chan struct{}, 1),
		promoted:    make(chan struct{}, 1),
		stepping:    NewLock(),
		running:     make(map[logs.Group]*runningGroup),
		ended:       make(map[logs.Group]Name),
	}
	d.Accepted = newAccepted(d)
	d.consent.accepted = d.Accepted
	d.resealer = newResealer(d, cards)
	d.Rosters.needsFrame = d.resealer.ask
	return d, nil
}

// Load reads the stored groups. From then on, the Driver consults links.
func (d *Driver) Load(ctx context.Context, links Links) error {
	d.consent.links = links
	return d.cfg.Stored.Load(ctx, func(owner crypto.PublicKey, id crypto.GroupID, s *groups.State) {
		n := Name{owner, id}
		d.Table.show(n, s, status{err: s.Err()})
		d.group(n.Address(), n)
	})
}

// Start resumes what an earlier client has left undone.
func (d *Driver) Start() {
	d.update(func() bool { return true })
	d.Tasks.Start(d.Accepted.run)
	d.Tasks.Start(func() { d.invitations.run(d.life, d.resumeInvitation) })
}

// Wait returns when all work has stopped. It is called after the client has ended.
func (d *Driver) Wait() {
	unlock, _ := d.stepping.Acquire(context.Background())
	for _, g := range d.running {
		if g.timer != nil {
			g.timer.Stop()
		}
	}
	unlock()
	d.Tasks.wait()
}

// ExpectsKeys reports whether the client has groups, or may be invited to one.
func (d *Driver) ExpectsKeys() bool { return d.consent.isPossible() || !d.Table.isEmpty() }

// IsIdle reports whether no group waits for the relay or the application.
func (d *Driver) IsIdle() (idle bool) {
	_ = d.locked(d.life, func() {
		idle = !d.env.Listing && d.resealer.isIdle()
		for _, g := range d.running {
			idle = idle && g.IsIdle()
		}
	})
	return idle
}

// Machines returns the number of machines in memory.
func (d *Driver) Machines() (n int) {
	_ = d.locked(d.life, func() { n = len(d.running) })
	return n
}

// A runningGroup is a machine with what it waits for.
type runningGroup struct {
	groups.Machine
	address logs.Group
	pending map[int]func(groups.Done) // pending is keyed by token.
	timer   *time.Timer               // may be nil
	storing chan struct{}             // closed when storeSoon has ended; may be nil
	cost    int                       // cost is the cost of fetching the group's invitation. It is refunded if the client joins.
	rank    int                       // rank is the rank of that invitation.
	listed  uint32                    // see View.ListedIn

	handlers atomic.Int32 // handlers counts the handlers that are in call, and so wait for the group's letters to be queued.
}

func (g *runningGroup) name() Name { return Name{g.Owner, g.ID} }

// locked calls f under the lock, unless ctx or the client has ended.
func (d *Driver) locked(ctx context.Context, f func()) error {
	unlock, err := d.stepping.Acquire(ctx)
	if err != nil {
		return cmp.Or(d.life.Reason(), err)
	}
	if err = d.life.Reason(); err == nil {
		f()
		d.checkCaughtUp()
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
func (d *Driver) group(address logs.Group, n Name) *runningGroup {
	g := d.running[address]
	if g == nil {
		n = cmp.Or(n, d.ended[address])
		g = &runningGroup{address: address, pending: make(map[int]func(groups.Done))}
		g.Self, g.Secondary, g.State = d.Table.Self, d.cfg.Secondary, d.Table.Get(n).State
		d.running[address] = g
	}
	if n != (Name{}) {
		g.Owner, g.ID = n.Owner, n.ID
	}
	return g
}

// step feeds an event to a machine. The caller holds the lock.
func (d *Driver) step(g *runningGroup, e groups.Event) {
	if d.running[g.address] != g {
		return // it was discarded while this event was on its way
	}
	d.env.Now, d.env.RelayNow = d.Table.Now().UnixMilli(), d.Clock.millis()
	out := g.Step(d.env, e)
	for _, effect := range out.Effects { // a quick decision is stored before the invitation is acknowledged
		if ask, ok := effect.(groups.Decide); ok {
			if accept, ok := d.consent.decide(g.name(), ask.Inviter, d.later, d.answer(g)); ok {
				out = combine(out, g.Step(d.env, groups.Decided{Accept: accept}))
			}
		}
	}
	if g.State.IsJoined() && !d.Table.Get(g.name()).IsJoined() { // another device may have left what this one is joining
		if recorded := d.Accepted.current()[g.name()]; recorded.wasJoined() {
			out = combine(out, g.Step(d.env, groups.Recorded{Membership: recorded.Membership}))
		}
	}
	fetched, _ := e.(groups.Fetched)
	if fetched.Roster != nil {
		g.listed = fetched.Roster.Epoch
	}
	if !g.State.IsJoined() {
		d.listAgainAfter(fetched.Err)
	}
	if out.Store && fetched.Recorded && d.Table.Get(g.name()).State == nil {
		d.storeSoon(g)
	} else if out.Store {
		if err := d.store(d.life, g, g.State); err != nil {
			d.restart(g, err)
			return
		}
	}
	for _, effect := range out.Effects {
		if departed, ok := effect.(groups.Departed); ok {
			d.consent.links.Departed(g.name(), departed, g.State.Admins())
		}
	}
	if g.State != nil {
		d.show(g)
	}
	if out.Store && fetched.Roster != nil {
		d.resealer.fetched(g.name())
	}
	if g.State.IsJoined() && g.cost > 0 {
		d.invitations.charge(-g.cost)
		g.cost = 0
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
	} else if g.State.HasEnded() && len(g.State.Untold) == 0 && g.IsIdle() {
		delete(d.running, g.address)
		d.ended[g.address] = g.name()
	}
}

// combine returns the output of two steps in a row.
func combine(first, second groups.Output) groups.Output {
	return groups.Output{Store: first.Store || second.Store, Effects: slices.Concat(first.Effects, second.Effects), Wake: second.Wake}
}

func (d *Driver) show(g *runningGroup) {
	now := status{err: g.Err(), moved: g.Moved(), holding: g.Holding(), absence: g.Absence(), listedIn: g.listed}
	if g.InSync() {
		now.synced = d.conn
	}
	d.Table.show(g.name(), g.State, now)
}

func (d *Driver) store(ctx context.Context, g *runningGroup, s *groups.State) error {
	if g.storing != nil {
		<-g.storing
	}
	return d.put(ctx, g.name(), s)
}

// storeSoon stores the first state of a group that another device has accepted, without waiting. If that is lost, the
// relay supplies it again. The many groups of a new device thus share disk writes.
func (d *Driver) storeSoon(g *runningGroup) {
	n, s, done := g.name(), g.State, make(chan struct{})
	g.storing = done
	d.Tasks.Start(func() {
		defer close(done)
		d.Report(d.put(context.WithoutCancel(d.life), n, s))
	})
}

func (d *Driver) put(ctx context.Context, n Name, s *groups.State) error {
	ctx, cancel := context.WithTimeout(ctx, store.Timeout)
	defer cancel()
	if s.HasEnded() && !d.cfg.HasStore { // the Table has it, and it would fill the store in memory
		return d.cfg.Stored.Delete(ctx, n.Owner, n.ID)
	}
	return d.cfg.Stored.Put(ctx, n.Owner, n.ID, s)
}

// restart replaces a machine whose state could not be stored, as a crash would.
func (d *Driver) restart(g *runningGroup, err error) {
	for _, done := range g.pending {
		d.later(func() { done(groups.Done{Err: cmp.Or(d.life.Reason(), err)}) })
	}
	if len(g.pending) == 0 {
		d.Report(err)
	}
	d.listAgainAfter(err)
	delete(d.running, g.address)
	if v := d.Table.Get(g.name()); v.State != nil {
		d.Table.show(g.name(), v.State, status{err: v.Err, holding: v.Holding})
		d.wake(d.group(g.address, g.name()), storeRetry)
	}
}

func (d *Driver) wake(g *runningGroup, after time.Duration) {
	g.timer = time.AfterFunc(after, func() { d.answer(g)(groups.Tick{}) })
}

// answer returns a function that feeds an event to a machine. It takes the lock.
func (d *Driver) answer(g *runningGroup) func(groups.Event) {
	return func(e groups.Event) { _ = d.locked(d.life, func() { d.step(g, e) }) }
}

// later defers a call, which may run the application's code, until the lock is released.
func (d *Driver) later(f func()) { d.after = append(d.after, f) }

// perform starts an effect. The caller holds the lock.
func (d *Driver) perform(g *runningGroup, effect groups.Effect) {
	conn, n, answer := d.conn, g.name(), d.answer(g)
	switch e := effect.(type) {
	case groups.Fetch:
		if e.Invitation {
			next := invitation{address: g.address, rank: g.rank}
			d.invitations.inTurn(func() { d.fetchInvitation(conn, g, n, next, e) })
		} else {
			d.Tasks.Start(func() {
				fetched := d.Rosters.Fetch(conn, g.address, e)
				if r := fetched.Roster; r != nil && !e.Joined {
					fetched.Recorded = d.Accepted.includes(Name{r.Admins.Owner, r.Admins.Group})
				}
				answer(fetched)
			})
		}
	case groups.Sign:
		d.Tasks.Start(func() { answer(d.Rosters.Sign(d.life, conn, e)) })
	case groups.Submit:
		d.submit(g, conn, e)
	case groups.Send:
		ctx := d.cfg.Client.WithHandlers(d.life, &g.handlers)
		isHosted := g.State.IsHosted()
		d.Tasks.Start(func() {
			failures := d.Mail.Send(ctx, n, isHosted, e.Letters)
			if e.Left != 0 && conn != nil {
				d.Rosters.leave(conn, g.address, e.Left)
			}
			answer(groups.Sent{Failures: failures})
		})
	case groups.Done:
		if done := g.pending[e.Token]; done != nil {
			delete(g.pending, e.Token)
			d.later(func() { done(e) })
		}
	case groups.Report:
		if !isDispensable(e.Err) {
			d.Report(e.Err)
		}
	}
}

// Report logs an error of background work.
func (d *Driver) Report(err error) {
	if err != nil && d.life.Reason() == nil && !errors.Is(err, exchange.ErrDisconnected) && !errors.Is(err, groups.ErrRemoved) {
		d.cfg.Logger.Warn("client: could not bring a group up to date", "err", err)
	}
}

// expect returns the token for an event that ends with a call of done. The caller holds the lock.
func (d *Driver) expect(g *runningGroup, done func(groups.Done)) int {
	d.token++
	g.pending[d.token] = done
	return d.token
}

// Call runs an operation to its end, and chooses its token. Unless the group is hosted, the error includes those of
// members that could not be told.
func (d *Driver) Call(ctx context.Context, n Name, call groups.Call) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if call.Op != groups.Create && d.Table.Get(n).State == nil {
		d.awaitFirstAttempt(ctx) // the machine looks for an unknown group only if there is a connection
	}
	if d.needsGroup(call.Op, n) {
		if err := d.Find(ctx, n, true); err != nil {
			return err
		}
	}
	if call.Op == groups.Leave {
		if n.Owner == d.Table.Self {
			d.Accepted.Settle(ctx) // the end of a group can be recorded only if its beginning has been
		}
		defer d.Accepted.Settle(ctx) // the program may exit next
	} else {
		defer d.consent.grant(n)()
	}
	var g *runningGroup
	call.Keys = slices.Clone(call.Keys)
	result, fromHandler := make(chan groups.Done, 1), d.cfg.Client.InHandler(ctx)
	err := d.locked(ctx, func() {
		g = d.group(n.Address(), n)
		if fromHandler {
			g.handlers.Add(1)
		}
		call.Token = d.expect(g, func(done groups.Done) { result <- done })
		d.step(g, call)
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
		return interrupted(call.Op, d.life.Reason())
	case <-ctx.Done():
	}
	d.Tasks.Start(func() {
		_ = d.locked(d.life, func() {
			delete(g.pending, call.Token)
			d.step(g, groups.Cancel{Token: call.Token})
		})
	})
	return interrupted(call.Op, ctx.Err())
}

func errorOf(done groups.Done) error {
	var all []error
	for _, f := range done.Failures {
		if !isDispensable(f.Err) {
			all = append(all, f.Err)
		}
	}
	if done.Err != nil || len(all) == 0 {
		return done.Err
	}
	return fmt.Errorf("client: the group has been changed, but a member has not been told yet, which is tried again later: %w",
		errors.Join(all...))
}

// Prompt reports a member that writes under an old key, or with the client's own key, that it cannot open
// a publication. It does so once in an epoch, and does not block.
func (d *Driver) Prompt(n Name, v *View, who crypto.PublicKey) {
	if !v.IsJoined() || who != d.Table.Self && !(v.IsAdmin(d.Table.Self) && v.Has(who)) {
		return
	} else if _, again := v.prompted.LoadOrStore(who, true); again {
		return
	}
	var e groups.Event = groups.Outdated{Member: who}
	if who == d.Table.Self {
		e = groups.Late{}
	}
	d.Tasks.Start(func() { d.feed(n, e) })
}

func (d *Driver) feed(n Name, e groups.Event) {
	_ = d.locked(d.life, func() { d.step(d.group(n.Address(), n), e) })
}

// EditRetained stores the result of edit, which may modify its argument, as a known group's retained names.
func (d *Driver) EditRetained(ctx context.Context, n Name, edit func([]groups.RetainedName) []groups.RetainedName) (err error) {
	ended := d.locked(ctx, func() {
		g := d.group(n.Address(), n)
		next := *g.State
		next.Retained = edit(slices.Clone(next.Retained))
		if err = d.store(ctx, g, &next); err == nil {
			g.State = &next
			d.show(g)
		}
	})
	return cmp.Or(ended, err)
}

// update changes the Env, and tells all machines. change returns false if there is nothing to tell.
func (d *Driver) update(change func() bool) {
	_ = d.locked(d.life, func() {
		if change() {
			for _, g := range slices.Collect(maps.Values(d.running)) {
				d.step(g, groups.Tick{})
			}
		}
	})
}
