package account

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/filelock"
)

// Each recv shares a lock for as long as it runs. A command that logs in as the primary session only because
// there is none holds that lock alone, from asking the relay until it has logged in. So it cannot displace a
// recv on this machine, even one that is just starting or reconnecting.

// receiverWait is how long recv waits for such a login.
const receiverWait = 10 * time.Second

func (a *Account) receiverLock() *filelock.Lock {
	return filelock.New(filepath.Join(a.StateDir, "recv.lock"))
}

// announceReceiver takes recv's part of the lock, if it can.
func (a *Account) announceReceiver(ctx context.Context) (unlock func()) {
	ctx, cancel := context.WithTimeout(ctx, receiverWait)
	defer cancel()
	lock := a.receiverLock()
	_, _ = lock.TryRLockContext(ctx, PollInterval)
	return func() { _ = lock.Unlock() }
}

// ExcludeReceivers keeps recv from logging in until unlock is first called. It fails if one is running. The account
// must be connected, and have a state directory.
func (a *Account) ExcludeReceivers() (unlock func(), ok bool) {
	lock := a.receiverLock()
	ok, _ = lock.TryLock()
	return sync.OnceFunc(func() { _ = lock.Unlock() }), ok
}

// AwaitNewState reports whether another command creates the state directory before ctx ends. The account must
// have connected without one.
func (a *Account) AwaitNewState(ctx context.Context) bool {
	file, _ := IdentityPath(a.Console, a.IdentityFile) // the identity has been loaded from there
	for {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(time.Second):
		}
		if _, err := os.Stat(file + StateSuffix); err == nil {
			return true
		}
	}
}
