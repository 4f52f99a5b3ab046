package logstore

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

const (
	// The pause after a scan is at least scanPause, and scanPauseFactor times as long as the scan took.
	scanPause       = 5 * time.Minute
	scanPauseFactor = 20
	scanRetryPause  = 10 * time.Second // instead of scanPause, after a failure

	maxLoads     = 8    // rosters that are read at once for the index
	maxAnnounced = 4096 // changed rosters that wait to be read; the next scan finds the rest
)

// A scanner fills the index from the store. A scan reads the rosters that the index lacks, and in a cluster
// those that other nodes announce are read at once. Nothing happens until it is wanted. It is safe for
// concurrent use.
type scanner struct {
	keeper *keeper

	mu        sync.Mutex
	wanted    bool // wanted is set if a scan was asked for since the last one began.
	scanning  bool
	notBefore time.Time
	complete  bool          // a scan has read all rosters
	read      chan struct{} // closed when the latest scan has read the rosters or failed; nil before the first
	announced map[logs.Group]struct{}
	following bool // a goroutine works through announced
}

// want asks for a scan when the next one is due.
func (s *scanner) want() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wanted = true
}

// startIfDue starts a scan that is wanted and due. Until one has been completed, it returns a channel that
// is closed when the latest has ended, and otherwise nil.
func (s *scanner) startIfDue() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.wanted && !s.scanning && !time.Now().Before(s.notBefore) && s.keeper.background(s.scan) {
		s.wanted, s.scanning, s.read = false, true, make(chan struct{})
	}
	if s.complete {
		return nil
	}
	return s.read
}

func (s *scanner) scan(ctx context.Context) {
	start, pause := time.Now(), scanPause
	err := s.readRosters(ctx)
	s.mu.Lock()
	s.complete = s.complete || err == nil
	close(s.read)
	s.mu.Unlock()
	if err == nil {
		_ = s.keeper.sweepMarks(ctx) // the next scan tries again
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.scanning = false; err != nil {
		s.wanted, pause = true, scanRetryPause
	}
	s.notBefore = time.Now().Add(max(pause, scanPauseFactor*time.Since(start)))
}

// readRosters compares the index with the store. It goes on after an error, and returns one of them.
func (s *scanner) readRosters(ctx context.Context) error {
	k := s.keeper
	stored, err := k.storedGroups(ctx)
	if err != nil {
		return err
	}
	groups := make(map[logs.Group]struct{})
	for _, address := range k.index.addresses() { // some may be gone
		groups[address] = struct{}{}
	}
	for _, address := range stored {
		groups[address] = struct{}{}
	}
	addresses := slices.Collect(maps.Keys(groups))
	return inParallel(ctx, len(addresses), maxLoads/2, func(i int) error { return s.readRoster(ctx, addresses[i]) })
}

func (s *scanner) readRoster(ctx context.Context, address logs.Group) error {
	k := s.keeper
	if known, ok := k.index.complete(address); ok {
		_, size, err := k.store.Count(ctx, addressOf(address.Roster()))
		if err == nil && size == int64(known.size) && k.isLatest(ctx, known) {
			return nil
		}
	}
	r, err := k.reload(ctx, address, nil)
	switch {
	case errors.Is(err, errStoredRoster):
		return nil
	case err == nil && r == nil:
		return k.uncatalog(ctx, address)
	}
	return err
}

// announce reports that a node may have changed a roster. It does not block.
func (s *scanner) announce(address logs.Group) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.read != nil && len(s.announced) < maxAnnounced {
		s.announced[address] = struct{}{}
		s.following = s.following || s.keeper.background(s.follow)
	}
}

func (s *scanner) follow(ctx context.Context) {
	for {
		s.mu.Lock()
		addresses := slices.Collect(maps.Keys(s.announced))
		clear(s.announced)
		s.following = len(addresses) > 0
		s.mu.Unlock()
		if len(addresses) == 0 {
			return
		}
		// The next scan makes up for a failure.
		_ = inParallel(ctx, len(addresses), maxLoads/2, func(i int) error { return s.readRoster(ctx, addresses[i]) })
	}
}

// background runs f on a goroutine, with a context that ends when the server begins to close. It returns
// false if that has happened.
func (k *keeper) background(f func(context.Context)) bool {
	if !k.Tasks.Begin() {
		return false
	}
	ctx, cancel := context.WithCancel(k.Context)
	k.Tasks.Go(func() {
		defer cancel()
		f(ctx)
	})
	go func() {
		defer k.Tasks.End()
		defer cancel()
		select {
		case <-k.Tasks.Closed():
		case <-ctx.Done():
		}
	}()
	return true
}

// inParallel calls f for 0 to n-1 on up to width goroutines until ctx ends, and returns one of the errors.
func inParallel(ctx context.Context, n, width int, f func(int) error) error {
	var workers sync.WaitGroup
	var next atomic.Int64
	var failure atomic.Pointer[error]
	for range min(n, width) {
		workers.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := f(i); err != nil {
					failure.Store(&err)
				}
			}
		})
	}
	workers.Wait()
	if err := failure.Load(); err != nil {
		return *err
	}
	return ctx.Err()
}
