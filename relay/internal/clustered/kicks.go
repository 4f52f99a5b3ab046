package clustered

import (
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A Kick selects sessions as relay.Match does, and says why they are ended.
type Kick struct {
	Address msg.Address
	Source  netip.Prefix
	Why     msg.Refusal
}

// Kicks ends sessions on the other nodes.
type Kicks struct{ *env }

func newKicks(e *env) *Kicks {
	e.bus.Handle(membership.KindKick, func(in *membership.Incoming) {
		k := &Kick{Address: in.Address()}
		err := k.Source.UnmarshalText(in.Bytes())
		k.Why = msg.Refusal{Code: msg.Code(in.Uint()), Reason: in.Text(), Close: uint16(in.Uint()), RetryAfter: time.Duration(in.Uint())}
		if err == nil && in.OK() && !in.Own {
			e.membership.Go(func() { e.Server.Kick(k) })
		}
	})
	return &Kicks{e}
}

// Broadcast returns when k has been committed. The other nodes carry it out shortly afterwards.
func (ks *Kicks) Broadcast(k *Kick) error {
	var source string
	if k.Source.IsValid() {
		source = k.Source.String()
	}
	body := membership.Body{}.Address(k.Address).Text(source)
	body = body.Uint(uint64(k.Why.Code)).Text(k.Why.Reason).Uint(uint64(k.Why.Close)).Uint(uint64(k.Why.RetryAfter))
	ks.bus.Publish(membership.Record{Kind: membership.KindKick, Body: body})
	return ks.bus.Sync()
}
