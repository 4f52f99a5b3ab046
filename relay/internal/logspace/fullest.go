package logspace

import (
	"context"
	"sync"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// measuresPerLog is the least number of times that a log is measured while it grows to its own limits. A log's credit
// is at most that fraction of its limits.
const measuresPerLog = 16

// fullest remembers the feed that was closest to its own limits when it was measured. It is safe for concurrent use.
type fullest struct {
	mu   sync.Mutex
	log  logs.ID
	fill float64 // zero if there is none
}

func (f *fullest) note(log logs.ID, fill float64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if log == f.log || fill > f.fill {
		f.log, f.fill = log, fill
	}
}

func (f *fullest) get() (logs.ID, float64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log, f.fill
}

// fillOf returns the fraction of its own limits that a log takes.
func (s *Space) fillOf(entries int, bytes int64) float64 {
	return max(float64(entries)/float64(s.config.LogEntries), float64(bytes)/float64(s.config.LogBytes))
}

// HasFeedAbove reports whether a feed has reached at least the given fraction of its own limits. It knows only the
// feeds that were written to through this Space.
func (s *Space) HasFeedAbove(ctx context.Context, fraction float64) (bool, error) {
	log, fill := s.fullest.get()
	if fill < fraction {
		return false, nil
	}
	entries, bytes, err := s.config.Inbox.Count(ctx, s.address(log)) // measure again, since the log may have been erased
	if err != nil {
		return false, err
	}
	fill = s.fillOf(entries, bytes)
	s.fullest.note(log, fill)
	return fill >= fraction, nil
}
