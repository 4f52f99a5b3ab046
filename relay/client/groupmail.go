package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// maxGroupJobs leaves room beside the signals in a relay's window.
const maxGroupJobs = 4 * windowLetters

var errGroupBusy = errors.New("client: too many changes to groups are waiting")

// run does the work that may wait for the relay, in order, until the Client ends. It first gives a
// roster to the groups that an earlier release has made.
func (m *groupManager) run() {
	names, _ := m.table.names()
	for _, n := range names {
		lacksRoster := func(s *groupState) bool { return s.Roster == nil && len(s.Members) <= roster.MaxMembers }
		if m.owns(n) && !m.cfg.Secondary && lacksRoster(m.table.state(n)) {
			m.report(errors.Join(m.apply(m.life, n, &groupChange{needed: lacksRoster})))
		}
	}
	for {
		select {
		case job := <-m.jobs:
			job()
		case <-m.life.Done():
			return
		}
	}
}

// post queues a job for run, and reports whether there was room.
func (m *groupManager) post(job func()) bool {
	select {
	case m.jobs <- job:
		return true
	default:
		m.report(errGroupBusy)
		return false
	}
}

// report logs an error of background work.
func (m *groupManager) report(err error) {
	if err != nil && m.life.Err() == nil && !errors.Is(err, exchange.ErrDisconnected) && !errors.Is(err, ErrRemoved) {
		m.cfg.Logger.Warn("client: could not bring a group up to date", "err", err)
	}
}

func (m *groupManager) tellLater(n groupName, before *groupState, again ...crypto.PublicKey) {
	m.post(func() { m.report(m.tell(m.life, n, before, again)) })
}

// connected compares the hosted rosters after a login.
func (m *groupManager) connected(link *exchange.Link) {
	if !link.Supported || m.cfg.Secondary {
		return
	}
	m.post(func() {
		names, _ := m.table.names()
		for _, n := range names {
			if s := m.table.state(n); s.isHosted() && s.Roster.Relay == link.Relay && link.Context.Err() == nil && !m.session(n).hasCompared(link, nil) {
				m.report(m.refresh(m.life, link, n))
			}
		}
	})
}

// refreshLater compares a group's roster with the relay's.
func (m *groupManager) refreshLater(n groupName) {
	m.post(func() {
		if link := m.links.Current(); link != nil && link.Supported { // or else after the next login
			m.report(m.refresh(m.life, link, n))
		}
	})
}

// askLater asks the owner for the key and the roster.
func (m *groupManager) askLater(n groupName) {
	m.post(func() { m.report(m.signal(m.life, n.owner, n, roster.Ask, m.table.state(n).epoch())) })
}

// fetchKey looks for the key of a later epoch, once in each epoch.
func (m *groupManager) fetchKey(n groupName, s *groupState) {
	switch {
	case s.hasEnded() || !m.session(n).firstHelp(m.self(), s.epoch()):
	case s.isHosted():
		m.refreshLater(n)
	case !m.owns(n):
		m.askLater(n)
	}
}

// remind tells a member that writes under an old key of the current one, once in each epoch.
func (m *groupManager) remind(n groupName, s *groupState, member crypto.PublicKey) {
	if member != m.self() && s.isAdmin(n, m.self()) && m.session(n).firstHelp(member, s.epoch()) {
		m.tellLater(n, s, member)
	}
}

// expectsKeys reports whether the Client has groups, or may be invited to one.
func (m *groupManager) expectsKeys() bool { return m.cfg.Groups != nil || !m.table.isEmpty() }

// consents reports whether the application wants to join a group. It is called within groupTable.update.
func (m *groupManager) consents(n groupName) bool {
	if s, ok := m.sessions.Load(n); ok && s.(*groupSession).opening.Load() > 0 {
		return true
	}
	return m.cfg.Groups != nil && m.cfg.Groups(n.owner, n.id)
}

// receive handles a letter about a group, and reports whether it was one. Duplicates do no harm.
func (m *groupManager) receive(a *arrival) bool {
	l := a.letter
	if l.Type == crypto.GroupKeys || l.Type == roster.ContentType {
		m.settle(a, m.acceptKey(l))
		return true
	}
	signal, ok := roster.ParseSignal(l.ID, crypto.Content{Type: l.Type, Data: l.Data})
	switch {
	case !ok:
	case m.cfg.Secondary:
		a.skip()
	case signal.Kind == roster.Removed: // in order with the keys
		m.settle(a, m.acceptRemoval(l.From, signal))
	case !m.post(func() { m.settle(a, m.handleSignal(m.life, l.From, signal)) }):
		a.skip()
	}
	return ok
}

// settle acknowledges a letter, unless it has failed for a reason that may pass. The relay then delivers
// it again after the next login.
func (m *groupManager) settle(a *arrival, err error) {
	if err != nil {
		if m.life.Err() == nil {
			m.count.drop(a.letter.From, err)
		}
		final := []error{errGroupKey, errGroupUnasked, errGroupTooLarge, errOtherRelay, ErrNotOwner, ErrNoGroupKey, exchange.ErrUnsupported}
		if !slices.ContainsFunc(final, func(target error) bool { return errors.Is(err, target) }) {
			a.skip()
			return
		}
		ackUnread(a.session, &a.frame)
		return
	}
	a.acknowledge()
}

// acceptKey stores the key, and the roster if there is one, from a letter of a group's owner.
func (m *groupManager) acceptKey(l *Letter) error {
	key, r, err := roster.ParseContent(l.Data)
	switch {
	case err != nil, l.Protection != ProtectionSealed, (r != nil) != (l.Type == roster.ContentType), key.Epoch() == 0:
		return errGroupKey
	case l.From == m.self(): // we create the keys of our own groups
		return errGroupKey
	case r != nil && (r.Admins.Owner != l.From || !r.Has(m.self()) || r.CheckEpoch(time.Now()) != nil):
		return errGroupKey
	}
	n, marked := groupName{l.From, key.ID()}, r == nil && strings.HasPrefix(string(l.ID[:]), roster.Marker)
	ctx, cancel := context.WithTimeout(m.life, store.Timeout)
	defer cancel()
	err = m.table.update(ctx, n, func(s *groupState) (*groupState, error) {
		before := s
		switch {
		case s.hasEnded() && (key.Epoch() <= s.Ended || r != nil && !hasJoinedAfter(r, m.self(), s.Ended)):
			return nil, nil // the owner had not heard of the end
		case (s == nil || s.hasEnded()) && !m.consents(n):
			return nil, errGroupUnasked
		case s == nil || s.hasEnded():
			s = s.rejoined()
		case key.Epoch() > s.keyEpoch() || key.Equal(s.latest()):
		case s.isHosted(): // the relay's roster has overtaken the letter
			return nil, nil
		default:
			return nil, errGroupKey
		}
		switch {
		case r != nil && s.accepts(r) && (s.Roster == nil || s.Roster.ID != r.ID):
			s = s.withRoster(r)
		case r == nil && !marked && s.Roster != nil && !s.isHosted():
			s = s.withMembers(nil).withRoster(nil)
		}
		if s == before && key.Epoch() == s.keyEpoch() {
			return nil, nil
		}
		return s.with(key), nil
	})
	s := m.table.state(n)
	if err != nil || s.hasEnded() {
		return err
	}
	if marked {
		m.askLater(n)
	}
	if _, err := viewOf(s); err != nil && s.isHosted() {
		m.refreshLater(n) // for the key block
	}
	return nil
}

func hasJoinedAfter(r *roster.Roster, k crypto.PublicKey, epoch uint32) bool {
	member, _ := r.Member(k)
	return member.Since > epoch
}

// acceptRemoval forgets a group's keys.
func (m *groupManager) acceptRemoval(from crypto.PublicKey, signal roster.Signal) error {
	n, ok := m.table.find(signal.Group)
	if !ok || m.owns(n) {
		return nil
	}
	ctx, cancel := context.WithTimeout(m.life, store.Timeout)
	defer cancel()
	return m.table.update(ctx, n, func(s *groupState) (*groupState, error) {
		mayRemove := from == n.owner || s.isAdmin(n, from) && !s.isAdmin(n, m.self())
		if !mayRemove || s.hasEnded() || signal.Epoch <= s.epoch() {
			return nil, nil
		}
		return s.ended(), nil
	})
}

// handleSignal acts on any signal but Removed. One that its sender may not send is ignored.
func (m *groupManager) handleSignal(ctx context.Context, from crypto.PublicKey, signal roster.Signal) error {
	if err := m.catchUp(ctx, from, signal); err != nil || signal.Kind == roster.Changed {
		return err
	}
	n, ok := m.table.find(signal.Group)
	s := m.table.state(n)
	if !ok || !s.isAdmin(n, m.self()) || !slices.Contains(s.Members, from) {
		return nil
	}
	var err error
	switch {
	case signal.Kind == roster.Leave:
		return m.removeLeaver(ctx, n, from, signal.Epoch)
	case signal.Kind == roster.Host && m.owns(n):
		if err = m.host(ctx, n); !s.isHosted() {
			return err // all members have been told
		}
	case signal.Kind == roster.Ask && m.owns(n):
		err = m.table.update(ctx, n, func(s *groupState) (*groupState, error) {
			if slices.Contains(s.Asked, from) {
				return nil, nil
			}
			next := *s
			next.Asked = append(slices.Clip(s.Asked), from)
			return &next, nil
		})
	default:
		return nil
	}
	if err == nil {
		m.report(m.tell(ctx, n, m.table.state(n), []crypto.PublicKey{from}))
	}
	return err
}

// catchUp fetches the roster that a signal is about, if the Client may lack it.
func (m *groupManager) catchUp(ctx context.Context, from crypto.PublicKey, signal roster.Signal) error {
	n, known := m.table.find(signal.Group)
	s := m.table.state(n)
	known = known && !s.hasEnded()
	if known && signal.Kind != roster.Changed && (!s.isHosted() || slices.Contains(s.Members, from)) {
		return nil
	}
	return m.links.Retry(ctx, func(link *exchange.Link) error {
		if !link.Supported {
			return nil
		}
		if known {
			if err := m.refresh(ctx, link, n); err != errNotHosted && err != ErrRemoved {
				return err
			}
			return nil
		}
		// It is an invitation, or about a group that the Client owned before it lost its Store.
		r, err := m.fetch(ctx, link, signal.Group, nil)
		if r == nil || r.Admins.Owner != m.self() && (signal.Kind != roster.Changed || !r.IsAdmin(from)) {
			return err
		}
		unlock, err := m.session(groupName{r.Admins.Owner, r.Admins.Group}).lock(ctx)
		if err != nil {
			return err
		}
		defer unlock()
		if err := m.adopt(ctx, r, false); err != ErrRemoved {
			return err
		}
		return nil
	})
}

// removeLeaver removes a member that has left in an epoch, unless it has joined again.
func (m *groupManager) removeLeaver(ctx context.Context, n groupName, member crypto.PublicKey, epoch uint32) error {
	undelivered, err := m.apply(ctx, n, &groupChange{remove: []crypto.PublicKey{member}, rekey: true, needed: func(s *groupState) bool {
		return slices.Contains(s.Members, member) && (m.owns(n) || !s.isAdmin(n, member)) &&
			(s.Roster == nil || !hasJoinedAfter(s.Roster, member, epoch))
	}})
	m.report(undelivered)
	return err
}
