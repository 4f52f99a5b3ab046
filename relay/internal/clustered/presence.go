package clustered

import (
	"context"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Presence extends fanout.Watches across nodes. An address has a set with a row for each node on
// which it is visible.
type Presence struct{ *env }

func newPresence(e *env) *Presence {
	p := &Presence{e}
	e.sets.OnChange(membership.SetVisible, p.refreshLater)
	e.bus.OnGone(func() {
		for _, a := range append(e.sets.Locked(membership.SetVisible), e.Watches.Watched()...) {
			p.refreshLater(a)
		}
	})
	return p
}

func visibleSet(a msg.Address) cluster.Set { return cluster.Set{Kind: membership.SetVisible, Name: a} }

// Changed tells the other nodes whether a is visible here. They also ask again whom it hides from.
func (p *Presence) Changed(a msg.Address) {
	set, own := visibleSet(a), []cluster.Row{{Node: p.self}}
	_ = p.sets.Update(set, func(rows []cluster.Row, _ time.Time) cluster.Change {
		switch visible, _ := p.Watches.Lookup(a); {
		case visible:
			return cluster.Change{Put: own, Event: membership.Changed(set)}
		case len(rows) > 0:
			return cluster.Change{Delete: own, Event: membership.Changed(set)}
		}
		return cluster.Change{}
	})
}

// Watch is fanout.Watches.Watch for an address on any node.
func (p *Presence) Watch(s *Session, a msg.Address, confirm func(online bool)) error {
	return p.read(owned(a), func(elsewhere bool) error { return p.Watches.WatchWith(s.Member, a, elsewhere, confirm) })
}

// read finds out whether a is visible on another node, and passes that to apply.
func (p *Presence) read(a msg.Address, apply func(elsewhere bool) error) error {
	unlock, err := p.sets.Lock(context.Background(), visibleSet(a))
	if err != nil {
		return err
	}
	defer unlock()
	rows, err := p.sets.Rows(visibleSet(a))
	if err != nil {
		return err
	}
	return apply(slices.ContainsFunc(rows, func(row cluster.Row) bool { return row.Node != p.self }))
}

func (p *Presence) refreshLater(a msg.Address) {
	locked := p.sets.IsLocked(visibleSet(a)) // first, since Watch holds the lock until a is watched
	if _, watched := p.Watches.Lookup(a); locked || watched {
		p.sets.Later(visibleSet(a), p.refresh)
	}
}

func (p *Presence) refresh(a msg.Address) {
	_ = p.read(a, func(elsewhere bool) error {
		p.Watches.SetElsewhere(a, elsewhere)
		return nil
	})
}
