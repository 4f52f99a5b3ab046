package clustered

import (
	"bytes"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/internal/push"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Pushes passes messages that may need a push to the node of the subscriber's session, which alone can
// tell whether that is alive.
type Pushes struct {
	*env
	locations *Locations
}

func newPushes(e *env, locations *Locations) *Pushes {
	e.bus.Handle(membership.KindPush, func(in *membership.Incoming) {
		to, from, count, waited := in.Bytes(), in.Bytes(), in.Uint(), time.Duration(in.Uint())
		m := &push.Message{ID: in.ID(), Log: bytes.Clone(in.Bytes()), Frame: bytes.Clone(in.Bytes()), Accepted: time.Now().Add(-waited), Forwarded: true}
		if in.OK() && len(to) == len(push.Key{}) && len(from) == len(to) {
			m.From = push.Key(from)
			e.Server.NotifyPush(push.Key(to), m, int(count))
		}
	})
	return &Pushes{e, locations}
}

// Forward implements push.Config.Forward.
func (p *Pushes) Forward(to msg.Address, m *push.Message, count int) bool {
	all, _ := p.locations.find(to, func(all logins) bool { return all.consumer() != nil })
	consumer := all.consumer()
	if consumer == nil || consumer.node == p.self {
		return false
	}
	body := membership.Body{}.Text(to.Name).Bytes(m.From[:]).Uint(uint64(count)).Uint(uint64(max(0, time.Since(m.Accepted))))
	p.bus.SendOrDrop(consumer.node, membership.Record{Kind: membership.KindPush, Body: body.ID(m.ID).Bytes(m.Log).Bytes(m.Frame)})
	return true
}
