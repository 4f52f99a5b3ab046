// Package endpoint records which session of an address holds each of its endpoints (spec
// channel.md, "Endpoints"). Its lock is a leaf.
package endpoint

import (
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/relay/msg"
)

type name struct {
	address  msg.Address
	endpoint msg.Endpoint
}

// A Table maps endpoints to sessions of type S. It is safe for concurrent use. The zero value is
// empty.
type Table[S comparable] struct {
	mu      sync.RWMutex
	holders map[name][]S // in the order in which they bound
	bound   map[S]map[name]struct{}
}

// Bind makes s the holder of an endpoint. It returns false if s would have bound more than limit.
// The table retains a.
func (t *Table[S]) Bind(s S, a msg.Address, e msg.Endpoint, limit int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := name{a, e}
	if t.unbind(s, n); len(t.bound[s]) >= limit {
		return false
	}
	if t.holders == nil {
		t.holders, t.bound = make(map[name][]S), make(map[S]map[name]struct{})
	}
	if t.bound[s] == nil {
		t.bound[s] = make(map[name]struct{})
	}
	t.bound[s][n] = struct{}{}
	t.holders[n] = append(t.holders[n], s)
	return true
}

// Unbind undoes Bind. The endpoint returns to the session that bound it before, if there is one.
func (t *Table[S]) Unbind(s S, a msg.Address, e msg.Endpoint) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unbind(s, name{a, e})
}

// UnbindAll undoes all bindings of s.
func (t *Table[S]) UnbindAll(s S) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for n := range t.bound[s] {
		t.unbind(s, n)
	}
}

func (t *Table[S]) unbind(s S, n name) {
	i := slices.Index(t.holders[n], s)
	if i < 0 {
		return
	}
	if t.holders[n] = slices.Delete(t.holders[n], i, i+1); len(t.holders[n]) == 0 {
		delete(t.holders, n)
	}
	if delete(t.bound[s], n); len(t.bound[s]) == 0 {
		delete(t.bound, s)
	}
}

// Holder returns the session that bound an endpoint last.
func (t *Table[S]) Holder(a msg.Address, e msg.Endpoint) (s S, ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if holders := t.holders[name{a, e}]; len(holders) > 0 {
		return holders[len(holders)-1], true
	}
	return s, false
}
