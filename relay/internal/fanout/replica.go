package fanout

import (
	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/msg"
	"net/netip"
)

// This file lets several servers keep the same retained values; see TopicsConfig.Shared. One of
// them checks and stores a change, and then all apply it.

// Reload replaces the retained values with those of a State. There must be no subscribers.
func (t *Topics) Reload(state inbox.State) error {
	t.retained.mu.Lock()
	t.spaces.byRealm.Clear()
	t.retained.total, t.retained.byPublisher = usage{}, nil
	t.retained.mu.Unlock()
	return t.load(state)
}

// Prepare checks a publication against the limits on retained values, and returns the writes that
// store its effect.
func (t *Topics) Prepare(m *msg.Message, retain Retain, source netip.Prefix) ([]cluster.Write, *msg.Refusal) {
	if retain == RetainNo {
		return nil, nil
	}
	write := cluster.Write{Bucket: valueBucket, Key: valueKey(m.To), Delete: retain == RetainClear, Lazy: true}
	if retain == RetainValue {
		v := valueOf(m)
		t.retained.mu.Lock()
		fits := t.retained.admits(t.spaces.get(m.To.Realm), m.To.Name, v, source)
		t.retained.mu.Unlock()
		if !fits {
			return nil, t.retained.full()
		}
		write.Value = v.encode()
	}
	return []cluster.Write{write}, nil
}

// IsResend reports whether m is among the last publications that have changed the retained value of its topic.
func (t *Topics) IsResend(m *msg.Message) bool { return t.histories.has(m.To, t.histories.digestOf(m)) }

// HistoryWrites must be called after Publish has applied a change to a retained value. It returns the writes that store the
// topic's history, so that IsResend still works after the servers have restarted. own is true on the server that has prepared
// the change. Prepare cannot return these writes, because it does not know which changes will be applied before its own.
func (t *Topics) HistoryWrites(topic msg.Address, own bool) []cluster.Write {
	writes := t.histories.takeEvicted() // each server may have evicted different histories
	if own {
		writes = append(writes, t.histories.write(topic)...)
	}
	return writes
}

// RetainedBy returns the topics whose retained value is from a publisher.
func (t *Topics) RetainedBy(publisher msg.Address) (topics []msg.Address) {
	for _, sp := range t.spaces.byRealm.Range {
		sp := sp.(*space)
		t.retained.each(sp, publisher, func(topic string) { topics = append(topics, msg.Address{Realm: sp.realm, Name: topic}) })
	}
	return topics
}

// Clear clears the retained value of a topic, without a publication.
func (t *Topics) Clear(topic msg.Address) {
	t.retained.mu.Lock()
	defer t.retained.mu.Unlock()
	t.retained.clear(t.spaces.get(topic.Realm), topic.Name)
}
