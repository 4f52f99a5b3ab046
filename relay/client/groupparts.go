package client

import (
	"context"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// groupParts are the parts of a Client that deal with groups. Each uses only those listed before it, and
// all are safe for concurrent use.
type groupParts struct {
	table    *groupTable
	joins    *joiner
	driver   *groupDriver
	desk     *linkDesk
	login    *groupLogin
	incoming *groupReceiver
	logs     *logAccess
	keeper   *valueKeeper
	cleaner  *nameCleaner
}

// openGroups loads the stored groups. It needs the Client's sender and publisher.
func openGroups(ctx context.Context, c *Client, table *groupTable, s *store.Store, keys *e2ee.Keyring) (*groupParts, error) {
	stored, err := s.Groups()
	if err != nil {
		return nil, err
	}
	invitations, err := s.Invitations()
	if err != nil {
		return nil, err
	}
	requests, err := invitations.Joins(ctx)
	if err != nil {
		return nil, err
	}
	clock := &relayClock{local: c.cfg.Now}
	joins := &joiner{life: c.life, clock: clock, table: table, sender: c.sender, stored: invitations, turn: make(chan struct{}, 1)}
	joins.hasAny.Store(len(requests) > 0)
	joins.notify()
	d := &groupDriver{
		life: c.life, secondary: c.cfg.Secondary, logger: c.cfg.Logger, clock: clock, stored: stored, table: table, tasks: new(taskGroup),
		rosters:  &rosterService{identity: c.cfg.Identity, keys: keys, sender: c.sender, clock: clock, slots: make(chan struct{}, maxFetches)},
		mail:     &groupMailer{c.sender, c.cards},
		consent:  &groupConsent{life: c.life, cfg: &c.cfg, count: c.count, joins: joins, granted: make(map[groupName]int), open: make(map[crypto.PublicKey]int)},
		stepping: make(chan struct{}, 1), running: make(map[logs.Group]*runningGroup),
	}
	desk := &linkDesk{
		driver: d, links: c.links, sender: c.sender, stored: invitations, joins: joins, count: c.count,
		letters: make(chan *deskLetter, 2*windowLetters), turn: make(chan struct{}, 1),
	}
	d.departed = desk.departed
	err = stored.Load(ctx, func(owner crypto.PublicKey, id crypto.GroupID, s *groups.State) {
		n := groupName{owner, id}
		table.show(n, s, false, nil)
		d.group(n.address(), n)
	})
	return &groupParts{
		table: table, joins: joins, driver: d, desk: desk,
		login:    &groupLogin{driver: d, requests: c.requests},
		incoming: &groupReceiver{driver: d, count: c.count},
		logs:     &logAccess{driver: d},
		keeper:   &valueKeeper{life: c.life, table: table, subs: c.subs, publisher: c.publisher, values: make(map[string]*keptValue)},
		cleaner:  &nameCleaner{life: c.life, table: table, driver: d, publisher: c.publisher},
	}, err
}

// expectsKeys reports whether the Client has groups, or may be invited to one.
func (p *groupParts) expectsKeys() bool { return p.driver.consent.isPossible() || !p.table.isEmpty() }

// run resumes what an earlier Client has left undone, and returns when all work has stopped after the end of
// this one.
func (p *groupParts) run() {
	p.driver.update(func() bool { return true })
	p.driver.tasks.start(p.desk.run)
	if !p.driver.secondary {
		p.driver.tasks.start(p.joins.run)
	}
	p.cleaner.clearOld()
	p.driver.stopTimers()
	p.driver.tasks.wait()
	p.keeper.wait()
}

// A taskGroup runs goroutines until it is waited for.
type taskGroup struct {
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

func (t *taskGroup) start(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.running.Go(f)
	}
}

func (t *taskGroup) wait() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.running.Wait()
}
