package clustered

import (
	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/internal/standby"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Live carries the direct messages that are not stored: ephemeral ones, those for endpoints, and the
// copies for sessions that do not consume an inbox. They go straight to the node of their session.
type Live struct {
	*env
	locations *Locations
}

// A use says what a node does with a record of KindLive.
type use uint64

const (
	useCopy        use = iota // The sessions that do not consume the inbox get the message.
	useSecondaries            // Only the secondary sessions get it.
	useConsumer               // The consumer gets it.
)

func newLive(e *env, locations *Locations) *Live {
	l := &Live{e, locations}
	e.bus.Handle(membership.KindLive, l.receive)
	e.bus.Handle(membership.KindEndpoint, func(in *membership.Incoming) {
		if m, e := decodeMessage(in), in.ID(); in.OK() {
			m.Ephemeral = true
			l.Server.OfferToEndpoint(e, m, in.Flusher)
		}
	})
	return l
}

func liveRecord(m *msg.Message, u use) membership.Record {
	r := messageRecord(membership.KindLive, m)
	r.Body = r.Body.Uint(uint64(u))
	return r
}

// outcome counts a refusal, unless code is CodeNone.
func (l *Live) outcome(code msg.Code) msg.Outcome {
	if code != msg.CodeNone {
		return l.Ledger.Refuse(code)
	}
	return msg.Outcome{Status: msg.Delivered}
}

// send routes an ephemeral message. If the consumer's node finds no room for it, the sender gets a
// NoticeDropped.
func (l *Live) send(w membership.Waiter, m *msg.Message, f *sendq.Flusher) msg.Outcome {
	isHere := func(all logins) bool {
		consumer := all.consumer()
		return consumer != nil && consumer.standby != standby.Working // a worker takes only stored letters
	}
	all, err := l.locations.find(m.To, isHere)
	if err != nil {
		return l.outcome(msg.CodeGoingAway)
	}
	l.copy(m, all, f)
	switch consumer := all.consumer(); {
	case !isHere(all):
		return l.outcome(msg.CodeNotHere)
	case consumer.node == l.self:
		return l.outcome(l.Router.Offer(m, f))
	default:
		return l.forward(w, consumer.node, liveRecord(m, useConsumer))
	}
}

// sendToSecondaries routes a message with SecondaryOnly. A short-lived session must not be missed
// because the event of its login is late, so the cache is not used.
func (l *Live) sendToSecondaries(m *msg.Message, f *sendq.Flusher) msg.Outcome {
	all, err := l.locations.find(m.To, func(logins) bool { return false })
	switch {
	case err != nil:
		return l.outcome(msg.CodeGoingAway)
	case all.secondaries() == 0 || !l.copy(m, all, f):
		return l.outcome(msg.CodeNotHere)
	}
	return l.outcome(msg.CodeNone)
}

// copy sends m to the sessions that get copies. It reports whether a secondary one may have taken it.
func (l *Live) copy(m *msg.Message, all logins, f *sendq.Flusher) (taken bool) {
	u := useCopy
	if m.SecondaryOnly {
		u = useSecondaries
	}
	for _, node := range all.copyNodes(m) {
		if node == l.self {
			taken = l.Router.Copy(m, f) || taken
		} else {
			l.bus.SendOrDrop(node, liveRecord(m, u))
			taken = true
		}
	}
	return taken
}

// SendToEndpoint routes m to the session that has bound the endpoint e of m.To last.
func (l *Live) SendToEndpoint(w membership.Waiter, e msg.Endpoint, m *msg.Message, f *sendq.Flusher) msg.Outcome {
	all, err := l.locations.find(m.To, func(all logins) bool { return all.holder(e) != nil })
	switch holder := all.holder(e); {
	case err != nil:
		return l.outcome(msg.CodeGoingAway)
	case holder != nil && holder.node != l.self:
		r := messageRecord(membership.KindEndpoint, m)
		r.Body = r.Body.ID(e)
		return l.forward(w, holder.node, r)
	case holder != nil && l.Server.OfferToEndpoint(e, m, f):
		return l.outcome(msg.CodeNone)
	}
	return l.outcome(msg.CodeNotHere)
}

func (l *Live) forward(w membership.Waiter, node cluster.NodeID, r membership.Record) msg.Outcome {
	if l.bus.Send(w, node, r) != nil {
		return l.outcome(msg.CodeGoingAway)
	}
	return l.outcome(msg.CodeNone)
}

func (l *Live) receive(in *membership.Incoming) {
	m, u := decodeMessage(in), use(in.Uint())
	m.Ephemeral, m.SecondaryOnly = true, u == useSecondaries
	switch {
	case !in.OK():
	case u != useConsumer:
		l.Router.Copy(m, in.Flusher)
	default:
		if code := l.Router.Offer(m, in.Flusher); code != msg.CodeNone {
			l.Ledger.Refuse(code)
			l.Router.Notify(m.From, msg.Notice{Kind: msg.NoticeDropped, Code: code, Peer: m.To, ID: m.ID, Flags: m.Flags}, in.Flusher)
		}
	}
}
