package files

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
)

const (
	minWindow = 64 << 10
	maxWindow = 4 << 20
	lateAfter = 150 * time.Millisecond
	maxReads  = 16
)

// A window decides how much of a direction's traffic may be unanswered (spec files.md, "Pacing").
type window struct {
	size     int
	inFlight int
	fastest  time.Duration
	measured bool

	requests int // SEGMENTs or READs in progress
}

// answered accounts for the reply to a request of n bytes.
func (w *window) answered(n int, took time.Duration) {
	if !w.measured || took < w.fastest {
		w.fastest, w.measured = took, true
	}
	switch late := took > w.fastest+lateAfter; {
	case late && w.size == minWindow: // the path itself has become slower
		w.fastest += (took - w.fastest) / 4
	case late:
		w.size = max(w.size-n/2, minWindow)
	case 2*w.inFlight >= w.size: // a window that is not used has not been tested
		w.size = min(w.size+n/2, maxWindow)
	}
	w.inFlight -= n
}

func (w *window) segments() int   { return min(1+w.size/(256<<10), 6) }
func (w *window) dataBytes() int  { return min(w.size/4, 60<<10) }
func (w *window) readChunks() int { return max(w.size/8/fileframe.ChunkSize, 1) }

// A sharedWindow is the window that the transfers of a connection share. It is safe for concurrent use.
type sharedWindow struct {
	mu      sync.Mutex
	window  window
	changed chans.Event // changed fires after each update.
}

func newSharedWindow() *sharedWindow {
	return &sharedWindow{window: window{size: minWindow}}
}

func (s *sharedWindow) get() *window {
	s.mu.Lock()
	defer s.mu.Unlock()
	return new(s.window)
}

func (s *sharedWindow) update(f func(*window)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.window)
	s.changed.Fire()
}

// await calls take after each update, until it returns true.
func (s *sharedWindow) await(ctx context.Context, take func(*window) bool) error {
	for {
		s.mu.Lock()
		taken, changed := take(&s.window), s.changed.Next()
		s.mu.Unlock()
		if taken {
			return nil
		}
		if chans.Await(ctx, changed) != nil {
			return context.Cause(ctx)
		}
	}
}

// A semaphore admits those who wait in the order of their arrival.
type semaphore chan struct{}

func (s semaphore) do(ctx context.Context, f func() error) error {
	select {
	case s <- struct{}{}:
		defer func() { <-s }()
		return f()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
