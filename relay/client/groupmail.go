package client

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
)

// maxSharing is how many members a key is sent to at a time, so that one whose card is slow to
// arrive does not delay the others.
const maxSharing = 64

// A groupMailer sends keys, rosters and signals (spec groups.md, "Telling members").
type groupMailer struct {
	life   *lifetime
	table  *groupTable
	jobs   *groupJobs
	sender *sender
}

// tell sends members what they need since the state before, and the key to those in again as well.
// It resets Untold if that was set since then.
func (m *groupMailer) tell(ctx context.Context, n groupName, before *groupState, again []crypto.PublicKey) error {
	s := m.table.state(n)
	if s.mayChange(n, m.table.self) != nil {
		return nil
	}
	all := s.epoch() != before.epoch() || (s.Roster == nil) != (before.Roster == nil)
	changed := s.Roster != before.Roster
	listed, wasListed, wanted := setOf(s.Members), setOf(before.Members), setOf(again)
	recipients := slices.Concat(s.Members, []crypto.PublicKey{n.owner}, without(before.Members, s.Members))
	err := forEachMember(without(recipients, []crypto.PublicKey{m.table.self}), func(to crypto.PublicKey) (err error) {
		needsKey := all || !wasListed[to] || wanted[to]
		switch {
		case !listed[to] && to != n.owner:
			return m.signal(ctx, to, n, roster.Removed, s.epoch())
		case !m.table.owns(n) || s.err() != nil:
		case s.Roster != nil && slices.Contains(s.Asked, to) && (changed || needsKey):
			return m.sendKey(ctx, to, roster.Content(s.latest(), s.Roster), "")
		case needsKey && s.Roster != nil:
			err = m.sendKey(ctx, to, s.latest().Content(), roster.Marker)
		case needsKey:
			err = m.sendKey(ctx, to, s.latest().Content(), "")
		}
		if s.isHosted() && (wanted[to] || changed && s.Roster.Signer == m.table.self) {
			err = errors.Join(err, m.signal(ctx, to, n, roster.Changed, s.epoch()))
		}
		return err
	})
	if s.Untold && !before.Untold && ctx.Err() == nil && m.life.reason() == nil {
		m.jobs.report(m.table.update(ctx, n, func(now *groupState) (*groupState, error) {
			if now.Roster != s.Roster || now.epoch() != s.epoch() { // another change has come meanwhile
				return nil, nil
			}
			return now.withUntold(false), nil
		}))
	}
	return err
}

// resume tells all members of the groups in which an earlier Client was interrupted after a change.
func (m *groupMailer) resume() {
	names, _ := m.table.names()
	for _, n := range names {
		if s := m.table.state(n); s.Untold {
			m.tellLater(n, &groupState{Members: s.Removed})
		}
	}
}

func (m *groupMailer) tellLater(n groupName, before *groupState, again ...crypto.PublicKey) {
	m.jobs.post(func() { m.jobs.report(m.tell(m.life, n, before, again)) })
}

// remind tells a member that writes under an old key of the current one, once in each epoch.
func (m *groupMailer) remind(n groupName, s *groupState, member crypto.PublicKey) {
	if member != m.table.self && s.isAdmin(n, m.table.self) && m.table.session(n).firstHelp(member, s.epoch()) {
		m.tellLater(n, s, member)
	}
}

// askLater asks the owner for the key and the roster.
func (m *groupMailer) askLater(n groupName) {
	m.jobs.post(func() { m.jobs.report(m.signal(m.life, n.owner, n, roster.Ask, m.table.state(n).epoch())) })
}

func (m *groupMailer) sendKey(ctx context.Context, to crypto.PublicKey, key crypto.Content, idPrefix string) error {
	_, err := m.sender.send(ctx, to, Content{Content: key}, sendOptions{noWait: true, idPrefix: idPrefix})
	return err
}

func (m *groupMailer) signal(ctx context.Context, to crypto.PublicKey, n groupName, kind roster.SignalKind, epoch uint32) error {
	_, err := m.sender.sendSignal(ctx, to, roster.Signal{Kind: kind, Group: n.address(), Epoch: epoch})
	return err
}

// announceLeaving tells the owner and the admins. The caller should call flush before the program can exit.
func (m *groupMailer) announceLeaving(ctx context.Context, n groupName, s *groupState) (flush func(), err error) {
	var last *outbox.Message
	for _, to := range append(without(s.admins(), []crypto.PublicKey{m.table.self}), n.owner) {
		if last, err = m.sender.sendSignal(ctx, to, roster.Signal{Kind: roster.Leave, Group: n.address(), Epoch: s.epoch()}); err != nil {
			return nil, err
		}
	}
	return func() { m.sender.flush(last) }, nil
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
