package clustered

import (
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/internal/wake"
	"github.com/sotto-relay/sotto/relay/msg"
)

// WakeMarks returns marks that all nodes share. Each node has a copy, and changes it in the order of
// the bus, so the nodes agree on which of them has set a mark first. A node that joins starts without
// marks, and may therefore report an address a second time. It may be called before Start.
func (n *Node) WakeMarks() wake.Marks { return sharedMarks{n} }

type sharedMarks struct{ node *Node }

func newWakeMarks(e *env) *wake.LocalMarks {
	marks := new(wake.LocalMarks)
	e.bus.Handle(membership.KindWakeMark, func(in *membership.Incoming) {
		switch a, set := in.Address(), in.Uint() != 0; {
		case !in.OK():
		case !set:
			marks.Clear(a)
		default:
			wasClear := marks.Set(a)
			if result, ok := in.Local.(*bool); ok {
				*result = wasClear
			}
		}
	})
	return marks
}

func (s sharedMarks) Has(a msg.Address) bool {
	p, err := s.node.Parts()
	return err == nil && p.wakeMarks.Has(a)
}

// Set returns true if the cluster is unavailable: a second wake-up is better than none.
func (s sharedMarks) Set(a msg.Address) (wasClear bool) {
	p, err := s.node.Parts()
	if err != nil {
		return true
	}
	bus, result := p.Membership.Bus, new(bool)
	bus.Publish(membership.Record{Kind: membership.KindWakeMark, Body: membership.Body{}.Address(a).Uint(1), Local: result})
	return bus.Sync() != nil || *result
}

func (s sharedMarks) Clear(a msg.Address) {
	if p, err := s.node.Parts(); err == nil {
		p.Membership.Bus.PublishOrDrop(membership.Record{Kind: membership.KindWakeMark, Body: membership.Body{}.Address(a).Uint(0)})
	}
}
