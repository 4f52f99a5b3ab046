package fanout

import (
	"bytes"
	"sync"

	"github.com/sotto-relay/sotto/relay/msg"
)

// A value is the retained value of a topic. Only liveVersion ever changes.
type value struct {
	from  msg.Address
	id    msg.ID
	form  uint8
	flags uint8
	data  []byte

	// liveVersion is the version of the subscription tree that the topic's newest publication was
	// matched against. It is guarded by the topic's lock.
	liveVersion uint64
}

// retainedValues changes retained values within their limits.
type retainedValues struct {
	config *TopicsConfig
	store  *valueStore // nil if values are not persisted

	mu          sync.Mutex // taken before the store's
	total       usage
	byPublisher map[msg.Address]usage
}

// usage is a number of values, and their size together with that of their topics.
type usage struct {
	values int
	bytes  int64
}

func (u usage) exceeds(values int, bytes int64) bool {
	return u.values > max(values, 1) || u.bytes > bytes
}

// change sets or clears the value of the topic m.To. The caller holds the topic's lock.
func (r *retainedValues) change(sp *space, m *msg.Message, retain Retain) *msg.Refusal {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.store != nil && !r.store.hasRoomFor(m.To) {
		return &msg.Refusal{Code: msg.CodeOverloaded, Reason: "relay overloaded, retry later"}
	}
	if retain == RetainClear {
		r.clear(sp, m.To.Name)
		return nil
	}
	if !r.set(sp, m.To.Name, &value{from: m.From, id: m.ID, form: m.Form, flags: m.Flags, data: bytes.Clone(m.Data)}) {
		r.config.Limited("RetainedValues,RetainedBytes")
		return &msg.Refusal{Code: msg.CodeRetainedFull}
	}
	r.persist(m.To)
	return nil
}

// restore sets a value that was read from the store, and reports whether there was room for it.
func (r *retainedValues) restore(sp *space, topic string, v *value) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.set(sp, topic, v)
}

// erase clears the values of a publisher, and returns their number.
func (r *retainedValues) erase(sp *space, publisher msg.Address) (n int) {
	var topics []string
	for more, next := r.hasAny(publisher), ""; more; more = next != "" && r.hasAny(publisher) {
		topics, next = sp.scan(topics[:0], "#", next)
		r.mu.Lock()
		for _, topic := range topics {
			if v, ok := sp.values.Get(topic); ok && v.from == publisher {
				r.clear(sp, topic)
				n++
			}
		}
		r.mu.Unlock()
	}
	return n
}

func (r *retainedValues) hasAny(publisher msg.Address) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byPublisher[publisher].values > 0
}

// The callers of the following methods hold mu.

// set sets the value of a topic, and reports whether there was room for it.
func (r *retainedValues) set(sp *space, topic string, v *value) bool {
	old, replaces := sp.values.Get(topic)
	if replaces {
		r.account(topic, old, -1)
	}
	r.account(topic, v, 1)
	values, bytes := r.config.RetainedValues, r.config.RetainedBytes
	if r.total.exceeds(values, bytes) || r.byPublisher[v.from].exceeds(values/4, bytes/4) {
		r.account(topic, v, -1)
		if replaces {
			r.account(topic, old, 1)
		}
		return false
	}
	sp.values.Set(topic, v)
	return true
}

func (r *retainedValues) clear(sp *space, topic string) {
	if old, ok := sp.values.Get(topic); ok {
		r.account(topic, old, -1)
		sp.values.Clear(topic)
		r.persist(msg.Address{Realm: sp.realm, Name: topic})
	}
}

func (r *retainedValues) persist(topic msg.Address) {
	if r.store != nil {
		r.store.markDirty(topic)
	}
}

// account adds v to the usage if sign is 1, and subtracts it if sign is -1.
func (r *retainedValues) account(topic string, v *value, sign int) {
	size := int64(sign) * int64(len(topic)+len(v.data))
	r.total = usage{r.total.values + sign, r.total.bytes + size}
	own := r.byPublisher[v.from]
	if own = (usage{own.values + sign, own.bytes + size}); own.values == 0 {
		delete(r.byPublisher, v.from)
		return
	}
	if r.byPublisher == nil {
		r.byPublisher = make(map[msg.Address]usage)
	}
	r.byPublisher[v.from] = own
}
