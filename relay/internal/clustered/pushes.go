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
		m := &push.Message{ID: in.ID(), Accepted: time.Now().Add(-waited), Forwarded: true}
		if log := in.Bytes(); len(log) > 0 {
			m.Log = bytes.Clone(log)
		}
		device := in.ID()
		m.Seq, m.Source = in.Uint(), in.Uint()
		if !in.OK() || len(to) != len(push.Key{}) || len(from) != len(to) || m.Log != nil && len(m.Log) != len(to) {
			return
		}
		m.From = push.Key(from)
		e.Server.NotifyPush(push.Key(to), device, m, int(count))
	})
	return &Pushes{e, locations}
}

// Forward implements push.Config.Forward.
func (p *Pushes) Forward(to msg.Address, device push.Device, m *push.Message, count int) bool {
	choose := logins.reader
	if device != (push.Device{}) {
		choose = func(all logins) *login { return all.ofDevice(device) }
	}
	holder := p.findElsewhere(to, choose)
	if holder == nil {
		return false
	}
	body := membership.Body{}.Text(to.Name).Bytes(m.From[:]).Uint(uint64(count)).Uint(uint64(max(0, time.Since(m.Accepted))))
	body = body.ID(m.ID).Bytes(m.Log).ID(device).Uint(m.Seq).Uint(m.Source)
	p.bus.SendOrDrop(holder.node, membership.Record{Kind: membership.KindPush, Body: body})
	return true
}

// ReadsElsewhere implements push.Config.ReadsElsewhere.
func (p *Pushes) ReadsElsewhere(a msg.Address) bool { return p.findElsewhere(a, logins.reader) != nil }

// findElsewhere returns the chosen session of an address if another node has it, and otherwise nil.
func (p *Pushes) findElsewhere(a msg.Address, choose func(logins) *login) *login {
	all, _ := p.locations.find(a, func(all logins) bool { return choose(all) != nil })
	if l := choose(all); l != nil && l.node != p.self {
		return l
	}
	return nil
}
