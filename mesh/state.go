package mesh

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/mesh/internal/cards"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/mesh/internal/serial"
)

// savedState is what a relay keeps in its state store, if it has one.
type savedState struct {
	store     inbox.State // may be nil
	exec      *serial.Executor
	directory *peering.Directory
	attested  *locate.Attested
	copies    *cards.Copies
}

func newSavedState(self crypto.PublicKey, store inbox.State, exec *serial.Executor) *savedState {
	return &savedState{store, exec, peering.NewDirectory(self), locate.NewAttested(locate.MaxAttested), cards.NewCopies()}
}

// load reads the store, before the tables are in use.
func (s *savedState) load(ctx context.Context) error {
	if s.store == nil {
		return nil
	}
	return errors.Join(s.directory.Load(ctx, s.store), s.attested.Load(ctx, s.store), s.copies.Load(ctx, s.store))
}

// keepSaving calls save every tick until ctx is done. It has its own goroutine so that a slow
// store does not delay timeouts.
func (s *savedState) keepSaving(ctx context.Context, log *slog.Logger) {
	clock := time.NewTicker(peering.Tick)
	defer clock.Stop()
	failed := false
	for {
		select {
		case <-clock.C:
			err := s.save(ctx)
			if err != nil && !failed && ctx.Err() == nil {
				log.Warn("mesh: cannot write to the state store; trying again every second", "err", err)
			}
			failed = err != nil
		case <-ctx.Done():
			return
		}
	}
}

// save writes changes to the store. Those that fail stay marked for the next call.
func (s *savedState) save(ctx context.Context) error {
	return errors.Join(
		s.write(ctx, peering.DirectoryBucket, s.directory),
		s.write(ctx, locate.AttestedBucket, s.attested),
		s.write(ctx, cards.Bucket, s.copies),
	)
}

// A table tracks which of its items have changed. A nil value deletes its key.
type table interface {
	TakeUnsaved() map[crypto.PublicKey][]byte
	MarkUnsaved(crypto.PublicKey)
}

// write saves the changes of one table, stopping at the first error.
func (s *savedState) write(ctx context.Context, bucket string, t table) (err error) {
	s.exec.Lock()
	changes := t.TakeUnsaved()
	s.exec.Unlock()
	if s.store == nil {
		return nil
	}
	for key, value := range changes {
		if value == nil {
			err = s.store.Delete(ctx, bucket, string(key[:]))
		} else {
			err = s.store.Put(ctx, bucket, string(key[:]), value)
		}
		if err != nil {
			break
		}
		delete(changes, key)
	}
	s.exec.Lock()
	defer s.exec.Unlock()
	for key := range changes {
		t.MarkUnsaved(key)
	}
	return err
}
