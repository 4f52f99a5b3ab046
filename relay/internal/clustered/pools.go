package clustered

import (
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Pools implements pool.Member.
type Pools struct{ *env }

func newPools(e *env) *Pools {
	e.bus.Handle(membership.KindJobs, func(in *membership.Incoming) {
		a, leased := in.Address(), in.Bool()
		var seqs []uint64
		for n := in.Uint(); n > 0 && in.OK(); n-- {
			seqs = append(seqs, in.Uint())
		}
		switch {
		case in.Own || !in.OK():
		case leased:
			e.Router.Pools().Removed(a, seqs)
		default:
			e.Router.Pools().Released(a, seqs)
		}
	})
	return &Pools{e}
}

// Err returns why the membership has ended, or nil.
func (p *Pools) Err() error { return p.membership.Err() }

// Announce tells the other nodes that entries have been leased or released. It waits while the bus is flooded.
func (p *Pools) Announce(a msg.Address, seqs []uint64, leased bool) {
	body := membership.Body{}.Address(a).Bool(leased).Uint(uint64(len(seqs)))
	for _, seq := range seqs {
		body = body.Uint(seq)
	}
	if p.bus.WaitIfFlooded(p.patient()) == nil {
		p.bus.Publish(membership.Record{Kind: membership.KindJobs, Body: body})
	}
}
