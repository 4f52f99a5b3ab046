package relay

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/transport"
)

// A registry holds the listeners and connections of a server. It is safe for concurrent use, and
// its zero value is empty.
type registry struct {
	sequence atomic.Uint64 // numbers connections and claims

	mu        sync.Mutex
	draining  bool
	listeners map[transport.Listener]struct{}
	ports     map[*Port]struct{}
}

// addListener returns false, and adds nothing, once the server is draining.
func (r *registry) addListener(l transport.Listener) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.draining {
		return false
	}
	if r.listeners == nil {
		r.listeners = make(map[transport.Listener]struct{})
	}
	r.listeners[l] = struct{}{}
	return true
}

func (r *registry) removeListener(l transport.Listener) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.listeners, l)
}

// add adds a connection. If the server is draining, the caller must end it.
func (r *registry) add(p *Port) (draining bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ports == nil {
		r.ports = make(map[*Port]struct{})
	}
	r.ports[p] = struct{}{}
	return r.draining
}

func (r *registry) remove(p *Port) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.ports, p)
}

func (r *registry) list() []*Port {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.AppendSeq(make([]*Port, 0, len(r.ports)), maps.Keys(r.ports))
}

func (r *registry) len() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.ports)
}

// drain closes the listeners, and marks the server as draining.
func (r *registry) drain() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.draining = true
	for l := range r.listeners {
		_ = l.Close()
	}
}

func (r *registry) isDraining() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.draining
}
