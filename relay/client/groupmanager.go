package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// maxSharing is how many members a key is sent to at a time, so that one whose card is slow to
// arrive does not delay the others.
const maxSharing = 64

// A groupManager changes groups and tells their members (this file), keeps rosters at the relay
// (grouphost.go), and handles what other members send (groupmail.go). It is safe for concurrent use.
type groupManager struct {
	cfg       *Config
	life      context.Context
	table     *groupTable
	sender    *sender
	publisher *publisher
	links     *exchange.Table
	keys      *e2ee.Keyring
	count     *counters
	keeper    *valueKeeper

	jobs     chan func() // for run
	sessions sync.Map    // from a groupName to its *groupSession
}

func (m *groupManager) self() crypto.PublicKey { return m.cfg.Identity.Public() }

func (m *groupManager) owns(n groupName) bool { return n.owner == m.self() }

// mayChange returns nil if the Client is the owner or an admin of a group in state s.
func (m *groupManager) mayChange(n groupName, s *groupState) error {
	switch {
	case s == nil && m.owns(n):
		return ErrNoGroupKey
	case !s.isAdmin(n, m.self()):
		return ErrNotOwner
	}
	return nil
}

// authorize is mayChange, after it has looked for a hosted roster that the Client may have missed.
func (m *groupManager) authorize(ctx context.Context, n groupName) error {
	s, link := m.table.state(n), m.links.Current()
	if link != nil && link.Supported && (m.mayChange(n, s) != nil || !s.isHosted() && !m.session(n).hasCompared(link, nil)) {
		_ = m.refresh(ctx, link, n) // most groups are not hosted
	}
	return m.mayChange(n, m.table.state(n))
}

// apply makes a change and tells the members. undelivered reports those that have not been told.
func (m *groupManager) apply(ctx context.Context, n groupName, c *groupChange) (undelivered, err error) {
	before, unsealed, err := m.commit(ctx, n, c)
	switch {
	case err == errChangeUnneeded:
		return nil, nil
	case err != nil:
		return nil, err
	}
	return errors.Join(unsealed, m.tell(ctx, n, before, c.recipients(n, before))), nil
}

// commit makes a change, first at the relay if the roster is or becomes hosted. It returns the state
// before. unsealed reports members that got no frame in the key block.
func (m *groupManager) commit(ctx context.Context, n groupName, c *groupChange) (before *groupState, unsealed, err error) {
	unlock, err := m.session(n).lock(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer unlock()
	if before = m.table.state(n); before.isHosted() || c.host {
		err = m.links.Retry(ctx, func(link *exchange.Link) (err error) {
			before, unsealed, err = m.commitAt(ctx, link, n, c)
			return err
		})
		return before, unsealed, err
	}
	d, err := m.draft(n, before, c)
	if err != nil {
		return nil, nil, err
	}
	var r *roster.Roster
	if len(d.members) <= roster.MaxMembers {
		if r, err = roster.Sign(m.cfg.Identity, d.roster); err != nil {
			return nil, nil, err
		}
	}
	return before, nil, m.keep(ctx, n, d, r)
}

// keep stores a change. r is its signed roster, or nil if the group is too large for one.
func (m *groupManager) keep(ctx context.Context, n groupName, d *groupDraft, r *roster.Roster) error {
	return m.table.update(ctx, n, func(s *groupState) (*groupState, error) {
		if s.hasEnded() {
			return nil, ErrRemoved
		}
		return s.withMembers(d.members).withRoster(r).with(d.key), nil
	})
}

// tell sends members what they need since the state before, and the key to those in again as well.
func (m *groupManager) tell(ctx context.Context, n groupName, before *groupState, again []crypto.PublicKey) error {
	s := m.table.state(n)
	if m.mayChange(n, s) != nil {
		return nil
	}
	all := s.epoch() != before.epoch() || (s.Roster == nil) != (before.Roster == nil)
	changed := s.Roster != before.Roster
	listed, wasListed, wanted := setOf(s.Members), setOf(before.Members), setOf(again)
	recipients := slices.Concat(s.Members, []crypto.PublicKey{n.owner}, without(before.Members, s.Members))
	return forEachMember(without(recipients, []crypto.PublicKey{m.self()}), func(to crypto.PublicKey) (err error) {
		needsKey := all || !wasListed[to] || wanted[to]
		switch {
		case !listed[to] && to != n.owner:
			return m.signal(ctx, to, n, roster.Removed, s.epoch())
		case !m.owns(n) || s.err() != nil:
		case s.Roster != nil && slices.Contains(s.Asked, to) && (changed || needsKey):
			return m.sendKey(ctx, to, roster.Content(s.latest(), s.Roster), "")
		case needsKey && s.Roster != nil:
			err = m.sendKey(ctx, to, s.latest().Content(), roster.Marker)
		case needsKey:
			err = m.sendKey(ctx, to, s.latest().Content(), "")
		}
		if s.isHosted() && (wanted[to] || changed && s.Roster.Signer == m.self()) {
			err = errors.Join(err, m.signal(ctx, to, n, roster.Changed, s.epoch()))
		}
		return err
	})
}

// forEachMember calls f concurrently, and joins the errors.
func forEachMember(members []crypto.PublicKey, f func(crypto.PublicKey) error) error {
	var running sync.WaitGroup
	slots := make(chan struct{}, maxSharing)
	failed := make([]error, len(members))
	for i, member := range members {
		slots <- struct{}{}
		running.Go(func() {
			failed[i] = f(member)
			<-slots
		})
	}
	running.Wait()
	return errors.Join(failed...)
}

func (m *groupManager) sendKey(ctx context.Context, to crypto.PublicKey, key crypto.Content, idPrefix string) error {
	_, err := m.sender.send(ctx, to, Content{Content: key}, sendOptions{noWait: true, idPrefix: idPrefix})
	return err
}

func (m *groupManager) signal(ctx context.Context, to crypto.PublicKey, n groupName, kind roster.SignalKind, epoch uint32) error {
	_, err := m.sender.sendSignal(ctx, to, roster.Signal{Kind: kind, Group: n.address(), Epoch: epoch})
	return err
}

// remove begins a new epoch without some members, after it has cleared the values that the Client
// retained in the old one.
func (m *groupManager) remove(ctx context.Context, n groupName, members []crypto.PublicKey) error {
	if err := m.authorize(ctx, n); err != nil {
		return err
	}
	unlock, err := m.table.lockNames(ctx)
	if err != nil {
		return err
	}
	unlock = sync.OnceFunc(unlock)
	defer unlock()
	cleared, refused, err := m.clearRetained(ctx, m.table.retained(n))
	if err == nil {
		err = m.forgetRetained(ctx, n, cleared)
	}
	if err != nil {
		return err
	}
	before, unsealed, err := m.commit(ctx, n, &groupChange{remove: members, rekey: true})
	if err != nil {
		return err
	}
	unlock()
	return errors.Join(refused, unsealed, m.tell(ctx, n, before, nil))
}

// leave tells the owner and the admins, and forgets the keys.
func (m *groupManager) leave(ctx context.Context, n groupName) error {
	s := m.table.state(n)
	switch {
	case m.owns(n):
		return errOwnerLeaves
	case s == nil:
		return ErrNoGroupKey
	case s.hasEnded():
		return nil
	}
	var last *outbox.Message
	for _, to := range append(without(s.admins(), []crypto.PublicKey{m.self()}), n.owner) {
		var err error
		if last, err = m.sender.sendSignal(ctx, to, roster.Signal{Kind: roster.Leave, Group: n.address(), Epoch: s.epoch()}); err != nil {
			return err
		}
	}
	defer m.sender.flush(last)
	return m.table.update(ctx, n, func(s *groupState) (*groupState, error) { return s.ended(), nil })
}

// clearRetained clears the values retained under names. It returns the names that were cleared,
// and the relay's refusal of any others. err is set if ctx is done or the Client has ended.
func (m *groupManager) clearRetained(ctx context.Context, names []retainedName) (cleared []retainedName, refused, err error) {
	sent := make([]*outbox.Message, 0, len(names))
	for _, r := range names {
		p, failed := m.publisher.enqueue(ctx, topicKey(r.Name), nil, sendOptions{retain: true})
		if failed != nil {
			err = failed
			break
		}
		sent = append(sent, p)
	}
	for i, p := range sent { // even if ctx is done, in which case Await withdraws them
		var re *RefusedError
		switch _, failed := m.publisher.out.Await(ctx, p); {
		case failed == nil:
			cleared = append(cleared, names[i])
		case errors.As(failed, &re):
			refused = fmt.Errorf("client: clearing what is retained under old names: %w", failed)
		default:
			err = failed
		}
	}
	return cleared, refused, err
}

// clearOld clears the retained values of past epochs until the Client ends: those that it retained
// as a member, and those that remove left. Refusals are retried when a group changes.
func (m *groupManager) clearOld() {
	for {
		groups, changed := m.table.names()
		for _, n := range groups {
			if err := m.clearOldOf(n); err != nil && m.life.Err() == nil {
				m.table.stored.Report(err)
			}
		}
		select {
		case <-changed:
		case <-m.life.Done():
			return
		}
	}
}

func (m *groupManager) clearOldOf(n groupName) error {
	if len(m.table.old(n)) == 0 {
		return nil
	}
	unlock, err := m.table.lockNames(m.life)
	if err != nil {
		return err
	}
	names := m.table.old(n) // every publication under an old key is queued or sent by now
	unlock()
	cleared, _, _ := m.clearRetained(m.life, names)
	ctx, cancel := context.WithTimeout(m.life, store.Timeout)
	defer cancel()
	return m.forgetRetained(ctx, n, cleared)
}

func (m *groupManager) forgetRetained(ctx context.Context, n groupName, cleared []retainedName) error {
	if len(cleared) == 0 {
		return nil
	}
	return m.table.update(ctx, n, func(s *groupState) (*groupState, error) {
		next := *s
		next.Retained = without(s.Retained, cleared)
		return &next, nil
	})
}
