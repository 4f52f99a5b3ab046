package channel

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/routing"
)

// A route lingers after a channel has ended, so that a series of short channels gets a path too.
const (
	lingerTime = time.Minute

	maxLingeringPeers, maxLingeringPerPeer = 256, 16
)

type routeID struct {
	table *table
	remoteID
}

// A router keeps the routes of a Mux, and runs the Finder of Options.Direct. Without that it is nil.
type router struct {
	finder   routing.Finder
	life     context.Context // life is the lifetime of the Mux.
	acceptor *acceptor
	tasks    sync.WaitGroup // added to only under mu, while life lasts

	mu        sync.Mutex
	routes    map[routeID]*route
	lingering peerCounts // routes
	links     map[*directLink]struct{}
	listening chan struct{} // nil until listen is called
	closed    bool
}

func newRouter(life context.Context, c *client.Client, a *acceptor, d *Direct) *router {
	s := &router{life: life, acceptor: a, routes: make(map[routeID]*route), lingering: make(peerCounts), links: make(map[*directLink]struct{})}
	if s.finder = routing.Start(d, routing.Mux{Client: c, Life: life, Accepted: s.accepted}); s.finder == nil {
		return nil
	}
	return s
}

// listen makes the Finder answer attempts from now on. The result is closed when it does.
func (s *router) listen() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listening == nil && s.life.Err() == nil {
		s.listening = make(chan struct{})
		s.tasks.Go(func() { s.finder.Listen(s.acceptor.table.endpoint, s.listening) })
	}
	return s.listening
}

// join returns the route for a new channel, which must call leave.
func (s *router) join(id routeID) *route {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.routes[id]
	if r == nil {
		r = &route{routeID: id, router: s, heard: make(chan struct{}, 1), busy: make(chan struct{})}
		r.life, r.end = context.WithCancel(s.life)
		s.routes[id] = r
		if id.table.dials && s.life.Err() == nil {
			s.tasks.Go(func() { s.finder.Dial(r) })
		}
	}
	r.holds++
	r.channels++
	return r
}

// leave undoes join, and lets the route linger if there is room.
func (s *router) leave(r *route) {
	defer s.release(r)
	s.mu.Lock()
	defer s.mu.Unlock()
	r.channels--
	r.left = time.Now()
	if r.linger != nil && r.linger.Stop() {
		r.linger.Reset(lingerTime)
		return
	}
	if s.life.Err() != nil || len(s.lingering) >= maxLingeringPeers || s.lingering[r.peer] >= maxLingeringPerPeer {
		return
	}
	r.holds++
	s.lingering.add(r.peer, 1)
	r.linger = time.AfterFunc(lingerTime, func() {
		defer s.release(r)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.lingering.add(r.peer, -1)
	})
}

func (s *router) hold(r *route) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.holds == 0 {
		return false
	}
	r.holds++
	return true
}

func (s *router) release(r *route) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.holds--; r.holds == 0 {
		delete(s.routes, r.routeID)
		r.end()
	}
}

func (s *router) accepted(peer crypto.PublicKey) (routes []routing.Route) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, r := range s.routes {
		if id.peer == peer && !id.table.dials && (r.channels > 0 || time.Since(r.left) < lingerTime) {
			routes = append(routes, r)
		}
	}
	return routes
}

// addLink reports false if the router is closed.
func (s *router) addLink(link *directLink) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.links[link] = struct{}{}
	}
	return !s.closed
}

func (s *router) removeLink(link *directLink) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.links, link)
}

func (s *router) hasLinks() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.links) > 0
}

// close ends the paths once they have sent what is queued, and waits for the Finder. The Mux must have ended.
func (s *router) close() {
	s.mu.Lock()
	s.closed = true
	for _, r := range s.routes {
		if r.linger != nil {
			r.linger.Stop()
		}
	}
	for link := range s.links {
		link.writer.finish()
		defer time.AfterFunc(farewellTimeout, func() { link.end(net.ErrClosed) }).Stop()
	}
	s.mu.Unlock()
	s.tasks.Wait()
	s.finder.Close()
}
