package groupdriver

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

const (
	resealInterval = 24 * time.Hour // between passes over all groups
	resealAttempts = 3              // resealAttempts limits the attempts for one group when other changes keep coming first.

	// The pauses after a pass, and after one that has changed a roster, in which members' requests collect.
	lookupPause = time.Second
	rosterPause = time.Minute
)

// A resealer has the key blocks of existing groups sealed to lasting cards (spec groups.md, "Lasting cards"). As a
// member it asks for that, and as an admin it does it. It is safe for concurrent use.
type resealer struct {
	driver *Driver
	cards  *lastingCards
	woken  chan struct{} // woken has a capacity of one.

	mu      sync.Mutex
	due     map[Name]bool
	asked   map[Name]uint32 // the epoch in which the client has last asked for a frame
	passing int             // passes that are in progress
}

func newResealer(d *Driver, cards *lastingCards) *resealer {
	return &resealer{driver: d, cards: cards, woken: make(chan struct{}, 1), due: make(map[Name]bool), asked: make(map[Name]uint32)}
}

// ask asks for a new frame in the key block of a roster, once in its epoch.
func (r *resealer) ask(of *roster.Roster) {
	d, n := r.driver, Name{of.Admins.Owner, of.Admins.Group}
	if d.cfg.Secondary {
		return
	}
	if of.IsAdmin(d.Table.Self) {
		r.markDue(n)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.asked[n] == of.Epoch {
		return
	}
	r.asked[n] = of.Epoch
	prefix, content := roster.Signal{Kind: roster.NeedFrame, Group: n.Address(), Epoch: of.Epoch}.Encode()
	d.Tasks.Start(func() {
		for _, admin := range append(slices.Clone(of.Admins.Keys), n.Owner) {
			_, err := d.cfg.Client.SendToIdentity(d.life, Outgoing{To: admin, Content: content, IDPrefix: string(prefix), Quiet: true})
			d.Report(err)
		}
	})
}

// askAll asks in all groups at a relay, after that has got the client's lasting card.
func (r *resealer) askAll(relay crypto.PublicKey) {
	names, _ := r.driver.Table.Names()
	for _, n := range names {
		v := r.driver.Table.Get(n)
		if v.IsHosted() && v.Roster.Relay == relay {
			r.ask(v.Roster)
		}
	}
}

// requested takes a member's request for a new frame.
func (r *resealer) requested(n Name, member crypto.PublicKey) {
	if slices.Contains(r.unsealed(r.driver.Table.Get(n)), member) {
		r.markDue(n)
	}
}

// fetched looks at a group after a fetch has changed it. The pass at a login does not wait for that, so it may have seen
// an older roster, or none.
func (r *resealer) fetched(n Name) {
	if !r.driver.cfg.Secondary && len(r.unsealed(r.driver.Table.Get(n))) > 0 {
		r.markDue(n)
	}
}

func (r *resealer) markDue(n Name) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.due[n] = true
	chans.Signal(r.woken)
}

// unsealed returns those who have no frame for a lasting card, in a group that the client can change.
func (r *resealer) unsealed(v *View) []crypto.PublicKey {
	if !v.IsHosted() || !v.IsAdmin(r.driver.Table.Self) || v.Err != nil {
		return nil
	}
	block, err := roster.ParseKeyBlock(v.Roster.KeyBlock)
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(recipientsOf(v.Roster), func(k crypto.PublicKey) bool { return roster.IsLasting(block.Frames[k]) })
}

func (r *resealer) isIdle() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.passing == 0
}

func (r *resealer) count(passes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.passing += passes
}

// start looks at all groups now and then, and at those that are due, until the connection ends.
func (r *resealer) start(conn *exchange.Conn) {
	r.count(1)
	r.driver.Tasks.Start(func() {
		daily := time.NewTicker(resealInterval)
		defer daily.Stop()
		for all := true; ; r.count(1) {
			pause := r.pass(conn, r.take(all))
			r.count(-1)
			if !retry.Sleep(conn.Context, pause) {
				return
			}
			select {
			case <-r.woken:
				all = false
			case <-daily.C:
				all = true
			case <-conn.Context.Done():
				return
			}
		}
	})
}

// take returns the groups that are due, or all.
func (r *resealer) take(all bool) []Name {
	r.mu.Lock()
	names := slices.Collect(maps.Keys(r.due))
	clear(r.due)
	r.mu.Unlock()
	if all {
		names, _ = r.driver.Table.Names()
	}
	return names
}

// pass reseals those of some groups in which a member has a lasting card that is not used yet. It returns the pause
// before the next pass.
func (r *resealer) pass(conn *exchange.Conn, names []Name) time.Duration {
	d, pause := r.driver, lookupPause
	names = slices.DeleteFunc(names, func(n Name) bool {
		v := d.Table.Get(n)
		return !v.IsHosted() || v.Roster.Relay != conn.Relay
	})
	wanted := make(map[crypto.PublicKey]bool)
	for _, n := range names {
		for _, k := range r.unsealed(d.Table.Get(n)) {
			wanted[k] = true
		}
	}
	cards, err := r.cards.find(conn.Context, conn, slices.Collect(maps.Keys(wanted)))
	if err != nil {
		d.cfg.Logger.Debug("client: could not look up lasting cards", "err", err)
	}
	if d.cfg.IsTemporary(err) {
		pause = rosterPause
		for _, n := range names {
			r.markDue(n)
		}
	}
	for _, n := range names {
		for attempt := 0; attempt < resealAttempts && len(cards) > 0; attempt++ {
			v := d.Table.Get(n)
			if !slices.ContainsFunc(r.unsealed(v), func(k crypto.PublicKey) bool { return cards[k] != nil }) {
				break
			}
			pause = rosterPause
			err := d.Call(conn.Context, n, groups.Call{Op: groups.Reseal, Roster: v.Roster.ID})
			if err != nil {
				d.cfg.Logger.Debug("client: could not seal a group's key to the lasting cards of its members", "err", err)
				break
			}
		}
	}
	return pause
}
