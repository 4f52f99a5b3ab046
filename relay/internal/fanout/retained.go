package fanout

import (
	"bytes"
	"net/netip"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A value is the retained value of a topic. Only liveVersion ever changes.
type value struct {
	from  msg.Address
	id    msg.ID
	form  uint8
	flags uint8
	data  []byte

	serial uint64 // numbers the values of all topics in the order in which they were set

	// liveVersion is the version of the subscription tree that the topic's newest publication was
	// matched against. It is guarded by the topic's lock.
	liveVersion uint64
}

// retainedValues changes retained values within their limits.
type retainedValues struct {
	config    *TopicsConfig
	histories *histories
	store     *valueStore // nil if values are not persisted
	share     fairshare.Guard

	mu          sync.Mutex // taken before the store's
	lastSerial  uint64
	total       usage
	byPublisher map[msg.Address]usage
}

// usage is a number of values, and their size together with that of their topics.
type usage struct {
	values int
	bytes  int64
}

// plus returns u with v added if sign is 1, and subtracted if sign is -1.
func (u usage) plus(topic string, v *value, sign int) usage {
	return usage{u.values + sign, u.bytes + int64(sign*(len(topic)+len(v.data)))}
}

func (u usage) exceeds(values int, bytes int64) bool {
	return u.values > max(values, 1) || u.bytes > bytes
}

// fraction returns how much u is of the nearer limit.
func (u usage) fraction(values int, bytes int64) float64 {
	return max(float64(u.values)/float64(values), float64(u.bytes)/float64(bytes))
}

// change sets or clears the value of the topic m.To. The caller holds the topic's lock.
func (r *retainedValues) change(sp *space, m *msg.Message, retain Retain, digest uint64, source netip.Prefix) *msg.Refusal {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.store != nil && !r.store.hasRoomFor(m.To) {
		return &msg.Refusal{Code: msg.CodeOverloaded, Reason: "relay overloaded, retry later"}
	}
	if retain == RetainClear {
		r.clear(sp, m.To.Name)
	} else {
		v := valueOf(m)
		if !r.config.Shared && !r.admits(sp, m.To.Name, v, source) { // a shared value has passed Prepare
			return r.full()
		}
		v.data = bytes.Clone(v.data)
		r.set(sp, m.To.Name, v)
	}
	if retain == RetainClear && digest == 0 {
		return nil // clear has already persisted the change, and there is no history to add to
	}
	r.histories.add(historyKey(m.To), digest)
	r.persist(m.To)
	return nil
}

// valueOf returns a value that refers to m.Data.
func valueOf(m *msg.Message) *value {
	return &value{from: m.From, id: m.ID, form: m.Form, flags: m.Flags, data: m.Data}
}

func (r *retainedValues) full() *msg.Refusal {
	r.config.Limited("RetainedValues,RetainedBytes")
	return &msg.Refusal{Code: msg.CodeRetainedFull}
}

// restore sets a value that was read from the store, and reports whether there was room for it.
func (r *retainedValues) restore(sp *space, topic string, v *value) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	fits := r.config.Shared || r.admits(sp, topic, v, netip.Prefix{})
	if fits {
		r.set(sp, topic, v)
	}
	return fits
}

// each calls f, under mu, for the topics whose value is from a publisher.
func (r *retainedValues) each(sp *space, publisher msg.Address, f func(topic string)) {
	var topics []string
	for more, next := r.hasAny(publisher), ""; more; more = next != "" && r.hasAny(publisher) {
		topics, next = sp.scan(topics[:0], "#", next)
		r.mu.Lock()
		for _, topic := range topics {
			if v, ok := sp.values.Get(topic); ok && v.from == publisher {
				f(topic)
			}
		}
		r.mu.Unlock()
	}
}

func (r *retainedValues) hasAny(publisher msg.Address) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byPublisher[publisher].values > 0
}

// The callers of the following methods hold mu.

// set sets the value of a topic.
func (r *retainedValues) set(sp *space, topic string, v *value) {
	if old, replaces := sp.values.Get(topic); replaces {
		r.account(topic, old, -1)
	}
	r.account(topic, v, 1)
	r.lastSerial++
	v.serial = r.lastSerial
	sp.values.Set(topic, v)
}

// admits reports whether the limits allow v to become the value of a topic, and charges its source.
func (r *retainedValues) admits(sp *space, topic string, v *value, source netip.Prefix) bool {
	total, own := r.total.plus(topic, v, 1), r.byPublisher[v.from].plus(topic, v, 1)
	if old, replaces := sp.values.Get(topic); replaces {
		if total = total.plus(topic, old, -1); old.from == v.from {
			own = own.plus(topic, old, -1)
		}
	}
	values, bytes := r.config.RetainedValues, r.config.RetainedBytes
	if total.exceeds(values, bytes) || own.exceeds(values/4, bytes/4) {
		return false
	}
	growth := usage{total.values - r.total.values, total.bytes - r.total.bytes}
	return r.share.Allow(source, r.total.fraction(values, bytes), growth.fraction(values, bytes), 24*time.Hour)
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

// account adds v to the usage, or subtracts it; see usage.plus.
func (r *retainedValues) account(topic string, v *value, sign int) {
	r.total = r.total.plus(topic, v, sign)
	own := r.byPublisher[v.from].plus(topic, v, sign)
	if own.values == 0 {
		delete(r.byPublisher, v.from)
		return
	}
	if r.byPublisher == nil {
		r.byPublisher = make(map[msg.Address]usage)
	}
	r.byPublisher[v.from] = own
}
