package pubsub

import (
	"hash/maphash"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/internal/sortedmap"
)

// Retained maps topics to values. Create one with [NewRetained]. It is safe for concurrent use.
type Retained[V any] struct {
	seed   maphash.Seed
	mu     sync.RWMutex
	values index[string, *value[V]]
	topics sortedmap.Map[struct{}]
}

type value[V any] struct {
	topic string
	v     V
}

func (v *value[V]) is(topic string) bool { return v.topic == topic }

// NewRetained returns a Retained without values.
func NewRetained[V any]() *Retained[V] {
	return &Retained[V]{seed: maphash.MakeSeed()}
}

// Get returns the value of a topic. ok is false if it has none.
func (r *Retained[V]) Get(topic string) (v V, ok bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if x, ok := r.values.get(hash(r.seed, topic), topic); ok {
		return x.v, true
	}
	return v, false
}

// Set sets the value of a topic.
func (r *Retained[V]) Set(topic string, v V) {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := hash(r.seed, topic)
	if x, ok := r.values.get(h, topic); ok {
		x.v = v
		return
	}
	topic = strings.Clone(topic) // it may be a part of something large
	r.values.put(h, &value[V]{topic, v})
	r.topics.Set(topic, struct{}{})
}

// Clear removes the value of a topic. It is no error if there is none.
func (r *Retained[V]) Clear(topic string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := hash(r.seed, topic)
	if _, ok := r.values.get(h, topic); ok {
		r.values.delete(h, topic)
		r.topics.Delete(topic)
	}
}

// Topics appends the topics that match filter to dst, in byte order. The filter must be valid.
// The scan starts at from, inclusive ("" for the beginning), and examines at most look topics,
// which bounds the time of a call.
//
// next is the value of from for the next call, or "" if the scan is complete. Topics that are
// set or cleared between calls may or may not be seen.
func (r *Retained[V]) Topics(dst []string, filter, from string, look int) (topics []string, next string) {
	first, end := span(filter)
	r.mu.RLock()
	defer r.mu.RUnlock()
	for topic := range r.topics.From(max(from, first)) {
		switch {
		case end != "" && topic >= end:
			return dst, ""
		case look == 0:
			return dst, topic
		case Match(filter, topic):
			dst = append(dst, topic)
		}
		look--
	}
	return dst, ""
}

// span returns a range [first, end) that contains all topics that filter can match. An empty
// end means no upper bound.
func span(filter string) (first, end string) {
	i := strings.IndexAny(filter, "+#")
	if i < 0 {
		return filter, filter + "\x00"
	}
	first = filter[:i]
	if first == "" {
		return "", ""
	}
	end = first[:i-1] + "0" // '0' is the byte after '/'.
	if filter[i:] == "#" {
		first = first[:i-1] // a/# matches a as well
	}
	return first, end
}
