package mail

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/filelock"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/input"
)

// An execLock keeps a recv --exec without --follow from taking the mail away from another recv --exec, whose running job
// it would repeat. Runs without --follow hold it exclusively. Those with --follow share it, and so take over from each other.
//
// A file that cannot be created or locked is left out, since recv must also work where nothing is writable.
type execLock struct {
	account *account.Account
	follow  bool

	locks   []*filelock.Lock
	waiting sync.WaitGroup
}

// acquire requires the account's Key. With follow, it returns at once, and waits for the lock in the background until ctx ends.
func (e *execLock) acquire(ctx context.Context) error {
	if len(e.locks) > 0 { // recv --follow has started a new client
		return nil
	}
	for _, path := range e.paths() {
		lock := filelock.New(path)
		e.locks = append(e.locks, lock)
		if e.follow {
			e.waiting.Go(func() { _, _ = lock.TryRLockContext(ctx, account.PollInterval) })
			continue
		}
		locked, err := lock.TryLock()
		if err == nil && !locked {
			return fmt.Errorf("another sotto recv --exec is already running for this identity at %s; "+
				"wait until it has ended, or use --follow to take over", e.account.Address)
		}
	}
	return nil
}

// release must be called after the context of acquire has ended.
func (e *execLock) release() {
	e.waiting.Wait()
	for _, lock := range e.locks {
		_ = lock.Unlock()
	}
}

// paths returns the files to lock. The one next to the identity's file is also found by services and containers with another
// home directory. The one in the configuration directory is also found with a copy of the identity, such as SOTTO_IDENTITY_KEY.
func (e *execLock) paths() []string {
	a := e.account
	hash := sha256.Sum256([]byte(a.Key.String() + input.CanonicalURL(a.Address)))
	name := fmt.Sprintf("recv-%x.lock", hash[:8])

	var paths []string
	if a.Identity == nil {
		file, _ := account.IdentityPath(a.Console, a.IdentityFile) // the identity has been loaded from there
		paths = append(paths, file+"."+name)
	}
	path, err := a.Console.ConfigFile(name)
	if err == nil && files.MakeDir(filepath.Dir(path)) == nil {
		paths = append(paths, path)
	}
	return paths
}
