package relay

import (
	"log/slog"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/relay/internal/putretry"
)

// A storeLog tells the operator of failures of the Inbox and the State, of which peers learn only the code.
type storeLog struct {
	log      *slog.Logger
	warnings rate.Sometimes // any peer can repeat a failure
}

func newStoreLog(log *slog.Logger) *storeLog {
	return &storeLog{log: log, warnings: rate.Sometimes{Interval: time.Minute}}
}

// failed may be called under any lock, and with any result of a store.
func (l *storeLog) failed(err error) {
	if !putretry.IsFailure(err) {
		return
	}
	l.log.Debug("a call of the store has failed", "err", err)
	l.warnings.Do(func() {
		l.log.Warn("a call of the store has failed; clients may be refused or disconnected until it is repaired", "err", err)
	})
}
