package logstore

import "sync"

// tailBytes limits the frames that one tail keeps in memory, unless its last page is larger.
const tailBytes = 4 * pageBytes

// A cacheBudget is the memory that the tails of a server use.
type cacheBudget struct {
	limit int

	mu   sync.Mutex
	used int
}

// A cacheShare is one tail's part of the budget, whose lock guards it.
type cacheShare struct {
	bytes  int
	closed bool
}

// set changes the share to at most n bytes, and returns the result.
func (s *cacheShare) set(b *cacheBudget, n int) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	free := b.limit - b.used + s.bytes
	if n > tailBytes && n > free/2 { // large entries must leave room for the tails of other logs
		n = 0
	}
	if n = min(n, free); s.closed {
		n = 0
	}
	b.used, s.bytes = b.used+n-s.bytes, n
	return n
}

func (s *cacheShare) close(b *cacheBudget) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= s.bytes
	*s = cacheShare{closed: true}
}
