package node

import (
	"fmt"
	"net/http"
	"path"
	"sync/atomic"

	"github.com/sotto-relay/sotto/relay"
)

// health answers the liveness and readiness checks.
type health struct {
	load   func() relay.Tier
	joined func() error // fails while the node is out of its cluster
	bans   func() error // see relay.Server.CheckBans
	store  Store

	draining atomic.Bool
	failed   atomic.Bool // a listener or the mesh has stopped
}

func (h *health) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch path.Base(r.URL.Path) {
	case "healthz":
		answer(w, http.StatusOK, "ok")
	case "readyz":
		status, text := h.readiness()
		answer(w, status, text)
	default:
		http.NotFound(w, r)
	}
}

func (h *health) readiness() (status int, text string) {
	switch {
	case h.draining.Load():
		return http.StatusServiceUnavailable, "draining"
	case h.failed.Load():
		return http.StatusServiceUnavailable, "a listener or the mesh has failed"
	case h.joined() != nil:
		return http.StatusServiceUnavailable, "not connected to the cluster"
	case h.bans != nil && h.bans() != nil:
		return http.StatusServiceUnavailable, "the bans or other stored state cannot be read"
	case h.load() == relay.Overloaded:
		return http.StatusServiceUnavailable, "overloaded"
	}
	if s, ok := h.store.(interface{ Err() error }); ok && s.Err() != nil {
		return http.StatusServiceUnavailable, "the store has failed"
	}
	if s, ok := h.store.(interface{ Full() bool }); ok && s.Full() {
		return http.StatusOK, "ready, but the store is full" // connected clients are still served
	}
	return http.StatusOK, "ready"
}

func answer(w http.ResponseWriter, status int, line string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	fmt.Fprintln(w, line)
}
