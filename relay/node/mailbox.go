package node

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"sync"
)

// A trackedRoute tracks the requests of the mailbox or for files, so that a shutdown can end long polls and
// downloads, and wait for them even in an HTTP server that the Node does not own.
type trackedRoute struct {
	next    http.Handler
	closing context.Context
	close   context.CancelFunc

	mu     sync.Mutex
	active int
	idle   chan struct{} // closed when the last request of a shutdown has ended
}

func newTrackedRoute(next http.Handler) *trackedRoute {
	m := &trackedRoute{next: next, idle: make(chan struct{})}
	m.closing, m.close = context.WithCancel(context.Background())
	return m
}

func (m *trackedRoute) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !m.enter() {
		w.Header().Set("Retry-After", "1")
		refuse(w, http.StatusServiceUnavailable, "the relay is shutting down")
		return
	}
	defer m.leave()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(m.closing, cancel)()
	m.next.ServeHTTP(w, r.WithContext(ctx))
}

func (m *trackedRoute) enter() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closing.Err() != nil {
		return false
	}
	m.active++
	return true
}

func (m *trackedRoute) leave() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.active--; m.active == 0 && m.closing.Err() != nil {
		close(m.idle)
	}
}

// shutdown refuses new requests, cancels the others, and waits for them until ctx is done.
func (m *trackedRoute) shutdown(ctx context.Context) {
	m.mu.Lock()
	m.close()
	busy := m.active > 0
	m.mu.Unlock()
	if busy {
		select {
		case <-m.idle:
		case <-ctx.Done():
		}
	}
}

// mailboxOff answers that there is no mailbox, in a form that its clients can read.
func mailboxOff(hints *hintLog) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodOptions {
			w.Header().Set("Access-Control-Allow-Origin", "*")
			w.Header().Set("Access-Control-Allow-Headers", "Authorization, Content-Type")
			w.WriteHeader(http.StatusNoContent)
			return
		}
		remedy := hints.remedy("ws", "mailbox")
		hints.warn("a client asked for the mailbox, which is off", remedy)
		_, _ = io.CopyN(io.Discard, r.Body, 2<<20) // a client that is still uploading may miss the answer
		refuse(w, http.StatusNotFound, "the mailbox is off; "+remedy)
	})
}

// refuse writes an error in the format of the mailbox, readable by any page.
func refuse(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]string{"error": text})
}
