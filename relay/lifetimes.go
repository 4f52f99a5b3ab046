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

// This file chooses the default lifetimes, and extends what earlier releases have stored (spec inbox.md, "Lifetimes").

const (
	// extendFirst is how far ahead entries are extended before anybody is admitted. The others follow within that time.
	extendFirst = time.Hour

	// extendInterval is well below the lifetime of what the earlier nodes of a cluster still write.
	extendInterval = 24 * time.Hour
)

// An extension holds what the server needs to extend its Inbox.
type extension struct {
	letters, logs, files bool // they have the lasting default

	mu   sync.Mutex // held during a pass
	next time.Time  // when the next pass is due
}

// chooseLifetimes completes s.limits for the server's stores. An inbox that does not say otherwise may be durable.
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

// extend extends the entries that expire within a time.
func (s *Server) extend(ctx context.Context, within time.Duration) error {
	store, ok := inbox.As[expiry.Extender](s.Inbox)
	if !ok || !s.lasting.letters && !s.lasting.logs {
		return nil
	}
	return store.Extend(ctx, s.lasting.letters, s.lasting.logs, time.Now().Add(within))
}

// extendWhatIsDue is loaded like a table, so that no session misses an entry whose former time has passed. If the database's
// disk is full, the relay has to start all the same, since only its users can make room.
func (s *Server) extendWhatIsDue(ctx context.Context, _ mirror.Reader) error {
	if err := s.extend(ctx, extendFirst); !errors.Is(err, inbox.ErrStorageFull) {
		return err
	}
	return nil
}

// startExtending does not wait for the first connection, as other periodic work does. Entries would expire meanwhile.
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

// purge removes what has expired, but only after it has extended all that is to last.
func (s *Server) purge() {
	if s.extendAll() {
		s.router.Purge()
	}
}

// extendAll makes a pass over the Inbox if that is due, and reports whether the last one was complete.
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
