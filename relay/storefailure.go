package relay

import (
	"log/slog"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/putretry"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
)

// A storeLog tells the operator of failures of the Inbox and the State, of which peers learn only the code. They are over
// after a minute without one. A successful call would not show that, since a store may fail only its reads or its writes.
type storeLog struct {
	log   *slog.Logger
	tasks *tasks.Group
	start sync.Once

	mu sync.Mutex
	// failures counts the failures since recovery was last logged. atLastCheck is its value at the last check.
	failures, atLastCheck int
}

func newStoreLog(log *slog.Logger, tasks *tasks.Group) *storeLog {
	return &storeLog{log: log, tasks: tasks}
}

// failed may be called under any lock, and with any result of a store.
func (l *storeLog) failed(err error) {
	if !putretry.IsFailure(err) {
		return
	}
	l.log.Debug("a call of the store has failed", "err", err)
	l.start.Do(func() { l.tasks.Repeat(time.Minute, l.reportEnd) })
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failures++
	if l.failures == 1 {
		l.log.Warn("a call of the store has failed; clients may be refused or disconnected until it is repaired", "err", err)
	}
}

// reportEnd logs the end of the failures if there has been none since its last call.
func (l *storeLog) reportEnd(time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failures > 0 && l.failures == l.atLastCheck {
		l.log.Info("no call of the store has failed for a minute", "failures", l.failures)
		l.failures = 0
	}
	l.atLastCheck = l.failures
}
