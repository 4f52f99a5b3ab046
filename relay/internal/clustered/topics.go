package clustered

import (
	"net/netip"

	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/relay/internal/fanout"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Topics extends fanout.Topics across nodes. Subscriptions stay local, and publications go to all
// nodes. A retained value is written to the State together with its publication, and every node keeps
// a copy of all of them.
type Topics struct{ *env }

func newTopics(e *env) *Topics {
	e.bus.Handle(membership.KindTopic, func(in *membership.Incoming) {
		m, retain := decodeMessage(in), fanout.Retain(in.Uint())
		// A repeat that the publisher's node did not know has been written to the State, and must be applied.
		if !in.OK() || !e.repeats.add(m) && retain == fanout.RetainNo {
			return
		}
		e.Topics.Publish(&fanout.Publisher{Ledger: e.Ledger, Flusher: in.Flusher}, m, retain)
		if retain != fanout.RetainNo {
			for _, w := range e.Topics.HistoryWrites(m.To, in.Own) {
				e.bus.Write(w)
			}
		}
	})
	e.bus.Handle(membership.KindErase, func(in *membership.Incoming) {
		if topic := in.Address(); in.OK() {
			e.Topics.Clear(topic)
		}
	})
	return &Topics{e}
}

func (ts *Topics) load() error { return ts.Topics.Reload(ts.Cluster.State()) }

// Publish is fanout.Topics.Publish for all nodes. It returns the number of local subscribers, and
// does not wait for the delivery.
func (ts *Topics) Publish(s *Session, m *msg.Message, retain fanout.Retain) (int, *msg.Refusal) {
	err := ts.bus.WaitForRoom(s.Waiter)
	if err == nil && retain != fanout.RetainNo && !s.caughtUp { // a resend must not overwrite a newer value
		s.caughtUp, err = true, ts.bus.Sync()
	}
	if err != nil {
		return 0, &msg.Refusal{Code: msg.CodeGoingAway, Err: err}
	}
	if ts.repeats.has(m) || retain != fanout.RetainNo && ts.Topics.IsResend(m) {
		return 0, nil
	}
	writes, refusal := ts.Topics.Prepare(m, retain, fairshare.SourceOf(s.Member.Conn))
	if refusal != nil {
		return 0, refusal
	}
	r := messageRecord(membership.KindTopic, m)
	r.Body, r.Writes = r.Body.Uint(uint64(retain)), writes
	ts.bus.Publish(r)
	_, subscribers := ts.Topics.Lookup(m.To)
	return subscribers, nil
}

// Erase is fanout.Topics.Erase for all nodes.
func (ts *Topics) Erase(publisher msg.Address) int {
	if ts.bus.Sync() != nil {
		return 0
	}
	topics := ts.Topics.RetainedBy(publisher)
	for _, topic := range topics {
		writes, _ := ts.Topics.Prepare(&msg.Message{To: topic}, fanout.RetainClear, netip.Prefix{})
		ts.bus.Publish(membership.Record{Kind: membership.KindErase, Body: membership.Body{}.Address(topic), Writes: writes})
	}
	_ = ts.bus.Flush() // if this fails, the session is closed before it can answer
	return len(topics)
}
