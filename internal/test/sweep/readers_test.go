//go:build long || medium

package sweep

import (
	"context"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// promoteAndDemote lets Bob write in a read-only group for a while.
func (s *scenario) promoteAndDemote() {
	s.faults.beginStep("") // earlier steps cover the calls that make a group and write to it
	group := get(s.world, "make a read-only group", s.alice.NewReadOnlyGroup)
	open := func(p *person) *history.Log {
		return get(s.world, "open the news of "+p.name, func(ctx context.Context) (*history.Log, error) {
			return history.Open(ctx, p.Group(group.Owner(), group.ID()), "news", nil)
		})
	}
	open(s.alice)
	s.do("add a reader", func(ctx context.Context) error { return group.Add(ctx, s.bob.key()) })
	log := open(s.bob)
	s.do("promote", func(ctx context.Context) error { return group.SetAdmins(ctx, s.bob.key()) })
	s.do("append as a writer", func(ctx context.Context) error { return log.Append(ctx, []byte("allowed")) })
	time.Sleep(200 * time.Millisecond)

	s.faults.beginStep("readers")
	s.do("demote", func(ctx context.Context) error { return group.SetAdmins(ctx) })
	time.Sleep(200 * time.Millisecond) // or the number of calls would depend on scheduling
	err := s.try(func(ctx context.Context) error { return log.Append(ctx, []byte("refused")) })
	s.check(errors.Is(err, client.ErrReadOnly), "a reader's append got error %v", err)

	page := get(s.world, "read the news", func(ctx context.Context) (*history.Page, error) { return log.Latest(ctx, 10) })
	s.check(len(page.Entries) > 0, "the writer's entry is missing")
	for _, e := range page.Entries {
		s.check(e.Former && string(e.Items[0]) == "allowed", "the news have %q, with Former = %v", e.Items, e.Former)
	}
}
