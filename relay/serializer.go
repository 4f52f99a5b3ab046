package relay

import (
	"sync"
	"time"
)

// A serializer ensures that a session is called by one goroutine at a time, and never after its
// Close. The zero value is ready.
type serializer struct {
	mu     sync.Mutex
	closed bool
	timers map[*time.Timer]struct{}
}

// enter waits for the current call to end. If it returns true, the caller must call exit.
func (s *serializer) enter() bool {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return false
	}
	return true
}

func (s *serializer) exit() { s.mu.Unlock() }

// after implements Port.After. It and the cancel function run within a serialized call.
func (s *serializer) after(d time.Duration, f func()) (cancel func()) {
	var t *time.Timer
	t = time.AfterFunc(d, func() {
		if !s.enter() {
			return
		}
		defer s.exit()
		if _, active := s.timers[t]; active {
			delete(s.timers, t)
			f()
		}
	})
	if s.timers == nil {
		s.timers = make(map[*time.Timer]struct{})
	}
	s.timers[t] = struct{}{}
	return func() {
		t.Stop()
		delete(s.timers, t)
	}
}

// close runs last as the final serialized call, and stops the timers.
func (s *serializer) close(last func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last()
	s.closed = true
	for t := range s.timers {
		t.Stop()
	}
	s.timers = nil
}
