package fanout

import (
	"slices"

	"github.com/sotto-relay/sotto/pubsub"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// maxLostFilters is the number of filters at which lostValues stops listing them, and covers all topics instead.
const maxLostFilters = 16

// lostValues describes, in bounded memory, the retained values that a member's queue has dropped. It may also cover
// some values that the member has received.
type lostValues struct {
	filters     []msg.Address
	first, last uint64 // the range of their serials
}

func (l *lostValues) add(v sendq.LostValue) {
	l.first = min(l.first, v.Serial)
	l.last = max(l.last, v.Serial)
	if len(l.filters) >= maxLostFilters && !slices.Contains(l.filters, v.Filter) {
		v.Filter.Name = "#"
		l.filters = slices.DeleteFunc(l.filters, func(filter msg.Address) bool { return filter.Realm == v.Filter.Realm })
	}
	if !slices.Contains(l.filters, v.Filter) && !slices.Contains(l.filters, msg.Address{Realm: v.Filter.Realm, Name: "#"}) {
		l.filters = append(l.filters, v.Filter)
	}
}

// replayLost arranges for the retained values that m's queue has dropped to be sent again once the queue has drained.
// It may be called under any lock of this package, except the lock of the replayQueue.
func (t *Topics) replayLost(m *Member, lost []sendq.LostValue) {
	q := &m.replays
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.lost == nil {
		q.lost = &lostValues{first: lost[0].Serial}
	}
	for _, v := range lost {
		q.lost.add(v)
	}
	if !q.running {
		q.running = true
		t.config.Tasks.Start(replayer{m}.run)
	}
}

// sendLost sends the lost values again. It returns false if the connection ends.
func (p replayer) sendLost(lost *lostValues) bool {
	for _, filter := range lost.filters {
		sp := p.member.topics.spaces.get(filter.Realm)
		push := func(topic string) sendq.Result { return p.pushLost(sp, lost, filter.Name, topic) }
		var topics []string
		for more, next := true, ""; more; more = next != "" {
			topics, next = sp.scan(topics[:0], filter.Name, next)
			if !p.send(topics, push) {
				return false
			}
		}
	}
	return true
}

// pushLost queues the value of a topic if it is among the lost values. A newer value is skipped, because it has been queued live.
func (p replayer) pushLost(sp *space, lost *lostValues, filter, topic string) sendq.Result {
	lock := sp.topicLock(topic)
	lock.Lock()
	defer lock.Unlock()
	v, ok := sp.values.Get(topic)
	if !ok || v.serial < lost.first || v.serial > lost.last || !p.isSubscribed(sp, filter, topic) {
		return sendq.Unfit
	}
	return p.pushValue(sp, topic, v)
}

// isSubscribed reports whether any subscription of the member matches a topic. It tries the given filter first, since
// the member is usually still subscribed to it.
func (p replayer) isSubscribed(sp *space, filter, topic string) bool {
	if sp.tree.Has(p.member, filter) {
		return true
	}
	hits, _ := sp.tree.Match(nil, topic)
	return slices.ContainsFunc(hits, func(hit pubsub.Hit[*Member]) bool { return hit.Subscriber == p.member })
}
