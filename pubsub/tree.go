package pubsub

import (
	"hash/maphash"
	"slices"
	"strings"
	"sync"
)

// A Tree holds subscriptions and finds the subscribers of a topic. S identifies a subscriber
// and is typically a pointer. Create a Tree with [NewTree]. It is safe for concurrent use.
type Tree[S comparable] struct {
	mu      sync.RWMutex
	version uint64
	seed    maphash.Seed
	exact   index[string, *filter]
	wild    trie
	roster  roster[S]

	scratch sync.Pool // scratch holds *scratch values.
}

// A filter that has subscribers.
type filter struct {
	text string
	subs set
}

func (f *filter) is(text string) bool { return f.text == text }

// A Hit is a subscriber found by [Tree.Match], with one of its matching filters.
type Hit[S comparable] struct {
	Subscriber S
	Filter     string
}

// NewTree returns a Tree without subscriptions.
func NewTree[S comparable]() *Tree[S] {
	seed := maphash.MakeSeed()
	return &Tree[S]{
		seed: seed, wild: trie{seed: seed}, roster: roster[S]{seed: seed},
		scratch: sync.Pool{New: func() any { return new(scratch) }},
	}
}

// Subscribe subscribes s to the filter text, which must be valid. An existing subscription is
// not duplicated. Every call increments the version of the tree and returns it; a Match that
// returns this version or a later one ran after the subscription was added.
//
// If then is not nil, it is called with the tree locked, before any such Match. It must not
// call methods of the Tree.
func (t *Tree[S]) Subscribe(s S, text string, then func()) (version uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.filter(text)
	if f == nil {
		f = t.put(text)
	}
	i := t.roster.of(s)
	if i == 0 {
		i = t.roster.add(s)
	}
	if !f.subs.has(i) {
		f.subs.add(i)
		sub := t.roster.at(i)
		sub.filters = append(sub.filters, f)
	}
	t.version++
	if then != nil {
		then()
	}
	return t.version
}

// Unsubscribe removes the subscription of s to the filter text and reports whether it existed.
// Its cost is linear in the number of subscriptions of s.
func (t *Tree[S]) Unsubscribe(s S, text string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	f, i := t.filter(text), t.roster.of(s)
	if f == nil || !f.subs.has(i) {
		return false
	}
	t.remove(i, slices.Index(t.roster.at(i).filters, f))
	return true
}

// UnsubscribeAll removes all subscriptions of s. It is not atomic: matches can run between two
// removals.
func (t *Tree[S]) UnsubscribeAll(s S) {
	for t.unsubscribeLast(s) {
	}
}

func (t *Tree[S]) unsubscribeLast(s S) (done bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := t.roster.of(s)
	if i != 0 {
		t.remove(i, len(t.roster.at(i).filters)-1)
	}
	return i != 0
}

// Has reports whether s is subscribed to exactly the filter text.
func (t *Tree[S]) Has(s S, text string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	f, i := t.filter(text), t.roster.of(s)
	return f != nil && f.subs.has(i)
}

// Count returns how many subscriptions a subscriber has.
func (t *Tree[S]) Count(s S) int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	i := t.roster.of(s)
	if i == 0 {
		return 0
	}
	return len(t.roster.at(i).filters)
}

// Match appends to hits every subscriber with a filter that matches topic, once each and in no
// particular order. The topic must be valid. It returns the extended slice and the version of
// the tree (see [Tree.Subscribe]). In steady state it does not allocate if hits has enough
// capacity.
func (t *Tree[S]) Match(hits []Hit[S], topic string) ([]Hit[S], uint64) {
	hits, version, _ := t.MatchSteps(hits, topic)
	return hits, version
}

// MatchSteps is like [Tree.Match], and also returns a measure of its work: one step for each node
// of the tree that it visited, and one for each matching subscription. Overlapping filters can
// make that much larger than the number of hits.
func (t *Tree[S]) MatchSteps(hits []Hit[S], topic string) (_ []Hit[S], version uint64, steps int) {
	x := t.scratch.Get().(*scratch)
	x.steps = 0
	t.mu.RLock()
	if f, ok := t.exact.get(hash(t.seed, topic), topic); ok {
		x.filters = append(x.filters, f)
	}
	t.wild.match(x, &t.wild.root, topic, true)
	several := len(x.filters) > 1
	if several {
		x.grow(t.roster.last)
	}
	var one [1]id
	for _, f := range x.filters {
		subs := f.subs.list(&one)
		x.steps += len(subs)
		for _, i := range subs {
			if !several || x.isNew(i) {
				hits = append(hits, Hit[S]{t.roster.at(i).who, f.text})
			}
		}
	}
	version, steps = t.version, x.steps
	t.mu.RUnlock()
	x.reset()
	t.scratch.Put(x)
	return hits, version, steps
}

// filter returns the filter of that text, nil if it has no subscribers.
func (t *Tree[S]) filter(text string) *filter {
	if isExact(text) {
		f, _ := t.exact.get(hash(t.seed, text), text)
		return f
	}
	return t.wild.get(text)
}

func (t *Tree[S]) put(text string) *filter {
	f := &filter{text: strings.Clone(text)} // it may be a part of something large
	if isExact(text) {
		t.exact.put(hash(t.seed, text), f)
	} else {
		t.wild.put(f)
	}
	return f
}

// remove removes a subscription of i, by its place in the roster.
func (t *Tree[S]) remove(i id, at int) {
	sub := t.roster.at(i)
	f, last := sub.filters[at], len(sub.filters)-1
	sub.filters[at], sub.filters[last] = sub.filters[last], nil
	sub.filters = sub.filters[:last]
	if last == 0 {
		t.roster.remove(i)
	}
	switch {
	case !f.subs.remove(i):
	case isExact(f.text):
		t.exact.delete(hash(t.seed, f.text), f.text)
	default:
		t.wild.remove(f.text)
	}
}

// scratch is what a match needs beside its result.
type scratch struct {
	filters []*filter
	found   []id
	bits    []uint64 // bits has a bit set for each id that has been found.
	steps   int      // see MatchSteps
}

// grow makes room for ids up to last.
func (x *scratch) grow(last id) {
	if n := int(last)/64 + 1; n > len(x.bits) {
		x.bits = append(x.bits, make([]uint64, n-len(x.bits))...)
	}
}

// isNew says whether i has not been found before.
func (x *scratch) isNew(i id) bool {
	word, bit := &x.bits[i/64], uint64(1)<<(i%64)
	if *word&bit != 0 {
		return false
	}
	*word |= bit
	x.found = append(x.found, i)
	return true
}

func (x *scratch) reset() {
	for _, i := range x.found {
		x.bits[i/64] = 0
	}
	clear(x.filters)
	x.filters, x.found = x.filters[:0], x.found[:0]
}
