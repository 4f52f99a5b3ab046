package manage

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/poolstore"
)

// Store holds the arguments of sotto inbox. Each subcommand is a method, to be passed to Run.
type Store struct {
	Report
	Console *console.Console
	Data    string // the directory of serve --data, unless there is a cluster
	Cluster serve.Cluster
	To      *inbox.Address // may be nil

	AllowDamagedFiles bool // Check only warns of damaged stored files

	db   adminStore
	disk *disk.DB // db, unless there is a cluster
}

// Run opens the store for a subcommand.
func (s *Store) Run(ctx context.Context, subcommand func(*Store, context.Context) error) error {
	if err := s.open(ctx); err != nil {
		return err
	}
	return errors.Join(subcommand(s, ctx), s.db.Close())
}

// An adminStore is a *disk.DB or a *postgres.DB.
type adminStore interface {
	inbox.Inspector
	Inbox() inbox.Store
	State() inbox.State
	Remove(context.Context, inbox.Address) (int, error)
	Close() error
}

// open sets s.db, which the caller must close unless there is an error.
func (s *Store) open(ctx context.Context) (err error) {
	if s.Cluster.URL != "" {
		s.Cluster.Options.Existing = true
		s.db, err = s.Cluster.Open(ctx)
		return err
	}
	s.disk, err = openStore(s.Data)
	if errors.Is(err, disk.ErrInUse) {
		return fmt.Errorf("%w; while the relay runs, use sotto admin inbox", err)
	}
	s.db = s.disk
	return err
}

// openStore opens the existing store in a directory of --data.
func openStore(data string) (*disk.DB, error) {
	dir := serve.StoreDir(data)
	if _, err := os.Stat(dir); err != nil {
		return nil, fmt.Errorf("there is no store in %s: %w; give the directory that serve uses as --data", data, err)
	}
	return disk.Open(dir, &disk.Options{Existing: true})
}

// List lists the recipients.
func (s *Store) List(ctx context.Context) error {
	all, err := poolstore.Recipients(ctx, s.db)
	if err != nil {
		return err
	}
	return s.recipients(all)
}

// Show lists the messages of a recipient.
func (s *Store) Show(ctx context.Context) error {
	all, err := poolstore.Messages(ctx, s.db, *s.To)
	if err != nil {
		return err
	}
	return s.messages(all)
}

// Purge deletes messages; see remove.
func (s *Store) Purge(ctx context.Context) error {
	deleted, err := s.remove(ctx)
	if err != nil {
		return err
	}
	return s.deleted(deleted, "messages")
}

// remove deletes the messages of the recipient, or without TO all expired messages.
func (s *Store) remove(ctx context.Context) (deleted int, err error) {
	if s.To != nil {
		return poolstore.Erase(ctx, s.db.State(), *s.To, s.db.Remove)
	}
	if expiry.InDoubt(s.db.Inbox()) {
		why := "the store's last recorded time is over a day ago and the clock may be wrong; " +
			"if it is right, run the relay, which purges after an hour"
		if s.disk == nil {
			why = "this machine's clock is an hour or more off PostgreSQL's; correct the one that is wrong"
		}
		return 0, fmt.Errorf("nothing was purged, because %s", why)
	}
	const batch = 1000
	finished := 0 // which are no messages
	count := func(e *inbox.Entry) {
		if e.To.Realm == poolstore.RealmFinished {
			finished++
		}
	}
	for n := batch; n == batch; deleted += n {
		if n, err = s.db.Inbox().Purge(ctx, batch, count); err != nil {
			return deleted, err
		}
	}
	return deleted - finished, nil
}

// Compact reclaims the disk space of deleted messages.
func (s *Store) Compact(ctx context.Context) error { return s.disk.Compact(ctx) }
