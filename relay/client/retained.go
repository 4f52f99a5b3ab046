package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// retainedNames is how many names of a group are remembered. The oldest go when there
// are more.
const retainedNames = 1024

// A retainedName is a blinded name, as relays have it, under which this Client has had
// something retained. It is cleared when there is another epoch (spec native.md,
// "Blinded topics"), also if that something has been ended or replaced meanwhile.
type retainedName = store.RetainedName

// forget returns a state without some names.
func (s *groupState) forget(cleared []retainedName) *groupState {
	next := *s
	next.Retained = slices.DeleteFunc(slices.Clone(s.Retained), func(r retainedName) bool {
		return slices.Contains(cleared, r)
	})
	return &next
}

// hold takes the lock that serializes retained publications with changes of epoch. rekey holds
// it from clearing the old names until the new key is in place, so that nothing is retained
// under an old name afterwards.
func (g *groups) hold(ctx context.Context) (free func(), err error) {
	select {
	case g.naming <- struct{}{}:
		return func() { <-g.naming }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// retained returns the names that are remembered.
func (g *groups) retained(n groupName) []retainedName {
	s, _ := g.get(n)
	if s == nil {
		return nil
	}
	return s.Retained
}

// old returns the names that are remembered of epochs that are over.
func (g *groups) old(n groupName) []retainedName {
	s, _ := g.get(n)
	return slices.DeleteFunc(slices.Clone(s.Retained), func(r retainedName) bool {
		return r.Epoch == s.latest().Epoch()
	})
}

// names returns those of all groups, and what is closed when one changes.
func (g *groups) names() (all []groupName, changed <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for n := range g.all {
		all = append(all, n)
	}
	return all, g.changed
}

// retains implements sealer.
func (s *groupSealer) retains(ctx context.Context, name string, data []byte) error {
	if s.names == NamesClear {
		return nil
	}
	_, epoch, err := crypto.ParseGroupHead(data)
	if err != nil {
		return err
	}
	r := retainedName{Epoch: epoch, Name: name}
	return s.group.c.groups.change(ctx, s.group.name, func(state *groupState) (*groupState, error) {
		if slices.Contains(state.Retained, r) {
			return nil, nil
		}
		next := *state
		next.Retained = append(slices.Clone(state.Retained), r)
		next.Retained = next.Retained[max(0, len(next.Retained)-retainedNames):]
		return &next, nil
	})
}

// rekey begins a new epoch without some members. refused: names of the old one were not
// cleared.
func (g *Group) rekey(ctx context.Context, without []crypto.PublicKey) (refused, err error) {
	if g.name.owner != g.c.cfg.Identity.Public() {
		return nil, ErrNotOwner
	}
	free, err := g.c.groups.hold(ctx)
	if err != nil {
		return nil, err
	}
	defer free()
	cleared, refused, err := g.c.clearRetained(ctx, g.c.groups.retained(g.name))
	if err != nil {
		return nil, err
	}
	return refused, g.edit(ctx, func(s *groupState) (*groupState, error) {
		key, err := s.latest().Next(time.Now())
		if err != nil {
			return nil, err
		}
		next := s.with(key, time.Now()).forget(cleared)
		next.Members = slices.DeleteFunc(slices.Clone(s.Members), func(m crypto.PublicKey) bool {
			return slices.Contains(without, m)
		})
		return next, nil
	})
}

// clearRetained ends what is retained under names, and returns those that it has
// cleared, and why the relay refuses others. With err, ctx or the Client has ended.
func (c *Client) clearRetained(ctx context.Context, names []retainedName) (cleared []retainedName, refused, err error) {
	sent := make([]*pending, 0, len(names))
	for _, r := range names {
		p, failed := c.enqueuePublication(ctx, feedKey{frame.TypePublish, r.Name}, nil, sendOptions{retain: true})
		if failed != nil {
			err = failed
			break
		}
		sent = append(sent, p)
	}
	for i, p := range sent { // also if ctx has ended, which takes them back
		var re *RefusedError
		switch _, failed := c.await(ctx, p); {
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

// clearOld clears what is left of epochs that are over, until the Client ends: what we
// had retained as a member, and what was not cleared before. What the relay refuses it
// tries again when a group changes.
func (c *Client) clearOld() {
	for {
		groups, changed := c.groups.names()
		for _, n := range groups {
			if err := c.clearOldOf(n); err != nil && c.life.Err() == nil {
				c.groups.stored.Report(err)
			}
		}
		select {
		case <-changed:
		case <-c.life.Done():
			return
		}
	}
}

func (c *Client) clearOldOf(n groupName) error {
	if len(c.groups.old(n)) == 0 {
		return nil
	}
	free, err := c.groups.hold(c.life)
	if err != nil {
		return err
	}
	names := c.groups.old(n) // all that were made with old keys are in the outbox, or there
	free()
	cleared, _, _ := c.clearRetained(c.life, names)
	if len(cleared) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.life, store.Timeout)
	defer cancel()
	return c.groups.change(ctx, n, func(s *groupState) (*groupState, error) {
		return s.forget(cleared), nil
	})
}
