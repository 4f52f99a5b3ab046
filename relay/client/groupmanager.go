package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// maxSharing is how many members a key is sent to at a time, so that one whose card is slow to
// arrive does not delay the others.
const maxSharing = 64

// A groupManager distributes and accepts group keys, and clears the values that were retained
// under the names of past epochs. It is safe for concurrent use.
type groupManager struct {
	cfg       *Config
	life      context.Context
	table     *groupTable
	sender    *sender
	publisher *publisher
}

func (m *groupManager) owns(n groupName) bool { return n.owner == m.cfg.Identity.Public() }

// edit updates a group that the Client owns.
func (m *groupManager) edit(ctx context.Context, n groupName, f func(*groupState) (*groupState, error)) error {
	if !m.owns(n) {
		return ErrNotOwner
	}
	return m.table.update(ctx, n, func(s *groupState) (*groupState, error) {
		if s == nil {
			return nil, ErrNoGroupKey
		}
		return f(s)
	})
}

// share sends the current key to those of members that are in the group.
func (m *groupManager) share(ctx context.Context, n groupName, members []crypto.PublicKey) error {
	s, _ := m.table.get(n)
	if s == nil || !m.owns(n) {
		return ErrNotOwner
	}
	var sending sync.WaitGroup
	slots := make(chan struct{}, maxSharing)
	failed := make([]error, len(members))
	for i, to := range members {
		if to == n.owner || !slices.Contains(s.Members, to) {
			continue
		}
		slots <- struct{}{}
		sending.Go(func() {
			_, failed[i] = m.sender.send(ctx, to, Content{Content: s.latest().Content()}, sendOptions{noWait: true})
			<-slots
		})
	}
	sending.Wait()
	return errors.Join(failed...)
}

// isGroupKey reports whether a letter carries a group's key, and is not for the application.
func isGroupKey(l *Letter) bool { return l.Type == crypto.GroupKeys }

// acceptKey stores a key from a group's owner.
func (m *groupManager) acceptKey(l *Letter) error {
	key, err := crypto.ParseGroupKey(l.Data)
	if err != nil || l.Protection != ProtectionSealed {
		return errGroupKey
	}
	ctx, cancel := context.WithTimeout(m.life, store.Timeout)
	defer cancel()
	name := groupName{l.From, key.ID()}
	return m.table.update(ctx, name, func(s *groupState) (*groupState, error) {
		switch {
		case l.From == m.cfg.Identity.Public():
			return nil, errGroupKey // we create the keys of our own groups
		case s == nil && (m.cfg.Groups == nil || !m.cfg.Groups(l.From, key.ID())):
			return nil, errGroupUnasked
		case s == nil:
			s = new(groupState)
		}
		if len(s.Keys) > 0 {
			switch latest := s.latest(); {
			case key.Equal(latest):
				return nil, nil
			case key.Epoch() <= latest.Epoch():
				return nil, errGroupKey
			}
		}
		return s.with(key, time.Now()), nil
	})
}

// rekey begins a new epoch without some members. refused reports values of the old epoch that the
// relay would not clear.
func (m *groupManager) rekey(ctx context.Context, n groupName, without []crypto.PublicKey) (refused, err error) {
	if !m.owns(n) {
		return nil, ErrNotOwner
	}
	unlock, err := m.table.lockNames(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	cleared, refused, err := m.clearRetained(ctx, m.table.retained(n))
	if err != nil {
		return nil, err
	}
	return refused, m.edit(ctx, n, func(s *groupState) (*groupState, error) {
		key, err := s.latest().Next(time.Now())
		if err != nil {
			return nil, err
		}
		next := s.with(key, time.Now()).forget(cleared)
		next.Members = slices.DeleteFunc(slices.Clone(s.Members), func(member crypto.PublicKey) bool {
			return slices.Contains(without, member)
		})
		return next, nil
	})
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
// as a member, and those that rekey left. Refusals are retried when a group changes.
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
	if len(cleared) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(m.life, store.Timeout)
	defer cancel()
	return m.table.update(ctx, n, func(s *groupState) (*groupState, error) {
		return s.forget(cleared), nil
	})
}
