package relay

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/relay/internal/mirror"
)

// This file chooses the default lifetimes, and extends the lifetimes of the data that earlier releases stored (spec
// inbox.md, "Lifetimes").

const (
	// Entries that expire within extendFirst are extended before any client is admitted. The other entries are
	// extended in the background, within that time.
	extendFirst = time.Hour

	// extendInterval is the time between passes.
	extendInterval = 24 * time.Hour
)

// An extension holds what the server needs to extend the lifetimes of its stored data.
type extension struct {
	letters, logs, files bool // which kinds of data have the default lifetime of expiry.Lasting

	mu   sync.Mutex // held during a pass
	next time.Time  // when the next pass is due
}

// chooseLifetimes completes s.limits for the server's stores. An inbox that does not say whether it is durable is
// assumed to be durable.
func (s *Server) chooseLifetimes() {
	isDurable := inbox.IsDurable(s.Inbox, true)
	s.host.SealedTTL = max(s.Limits.Dialects["brep"].InboxTTL, 0)
	s.lasting.letters = isDurable && s.host.SealedTTL == 0
	s.lasting.logs = isDurable && s.Limits.LogTTL <= 0
	s.lasting.files = s.Files != nil && s.Files.Durable() && s.Limits.FileTTL <= 0
	if s.lasting.letters {
		s.host.SealedTTL = expiry.Lasting
	}
	if !isDurable && s.Limits.LogTTL <= 0 {
		s.limits.LogTTL = expiry.BriefLogs
	}
	if s.Files != nil && !s.Files.Durable() && s.Limits.FileTTL <= 0 {
		s.limits.FileTTL = expiry.BriefFiles
	}
}

// extend extends the lifetimes of the entries that would expire within the given duration.
func (s *Server) extend(ctx context.Context, within time.Duration) error {
	store, ok := inbox.As[expiry.Extender](s.Inbox)
	if !ok || !s.lasting.letters && !s.lasting.logs {
		return nil
	}
	return store.Extend(ctx, s.lasting.letters, s.lasting.logs, time.Now().Add(within))
}

// extendWhatIsDue extends the entries that are about to expire. It runs while the tables are loaded, before any
// session starts, so that no session misses an entry whose old expiry has passed. If the database's disk is full, the
// relay has to start anyway, since only its users can make room.
func (s *Server) extendWhatIsDue(ctx context.Context, _ mirror.Reader) error {
	if err := s.extend(ctx, extendFirst); !errors.Is(err, inbox.ErrStorageFull) {
		return err
	}
	return nil
}

// startExtending starts the passes that extend lifetimes. Unlike other periodic work, they do not wait for the first
// connection, because entries would expire meanwhile.
func (s *Server) startExtending() {
	if s.mistake != nil {
		return
	}
	if _, ok := inbox.As[expiry.Extender](s.Inbox); ok {
		s.tasks.Start(func() { s.extendAll() })
		s.tasks.Repeat(extendFirst/4, func(time.Duration) { s.extendAll() })
	}
	if files := s.host.Files; files != nil && s.lasting.files {
		s.tasks.Start(files.ExtendAll)
		s.tasks.Repeat(extendInterval, func(time.Duration) { files.ExtendAll() })
	}
}

// purge removes expired entries, but only once the lifetimes of all lasting entries have been extended.
func (s *Server) purge() {
	if s.extendAll() {
		s.router.Purge()
	}
}

// extendAll makes a pass over the Inbox if a pass is due, and reports whether the latest pass was complete.
func (s *Server) extendAll() bool {
	s.lasting.mu.Lock()
	defer s.lasting.mu.Unlock()
	if time.Now().Before(s.lasting.next) {
		return true
	}
	ctx := s.tasks.Context()
	if err := s.extend(ctx, expiry.Lasting/2); err != nil {
		if ctx.Err() == nil {
			s.host.StoreFailed(fmt.Errorf("cannot extend the lifetimes of stored entries, so nothing is purged: %w", err))
		}
		return false
	}
	s.lasting.next = time.Now().Add(extendInterval)
	return true
}
