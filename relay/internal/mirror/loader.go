package mirror

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
)

var backoff = retry.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second, Jitter: retry.HalfJitter}

// A Loader reads a table until that has succeeded once. It logs the first failure, and the success that follows. It is safe
// for concurrent use.
type Loader struct {
	name   string
	log    *slog.Logger
	read   func(context.Context) error
	loaded atomic.Bool

	turn     chan struct{} // held during an attempt; guards the following fields
	failures int
	err      error // of the last attempt
	retryAt  time.Time
}

// NewLoader returns a Loader for a table with a name such as "the bans". read must allow for what a failed call has left.
func NewLoader(name string, log *slog.Logger, read func(context.Context) error) *Loader {
	return &Loader{name: name, log: log, read: read, turn: make(chan struct{}, 1)}
}

// Load returns nil if the table is complete. Otherwise the caller must refuse what depends on it, in a way that can be retried.
// After two failures, attempts are spaced out, and calls between them return the last error without using the State.
func (l *Loader) Load(ctx context.Context) error {
	if l.loaded.Load() {
		return nil
	}
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if l.loaded.Load() {
		return nil
	}
	if time.Now().Before(l.retryAt) {
		return l.err
	}
	err := l.read(ctx)
	if err == nil {
		l.loaded.Store(true)
		if l.failures > 0 {
			l.log.Info(l.name+" have been read from the state store", "failures", l.failures)
		}
		return nil
	}
	if ctx.Err() != nil { // the caller has given up, which says nothing about the State
		return err
	}
	if l.failures == 0 {
		l.log.Error("cannot read "+l.name+" from the state store; clients are refused until that succeeds", "err", err)
	} else {
		l.retryAt = time.Now().Add(backoff.Delay(l.failures - 1))
	}
	l.failures++
	l.err = fmt.Errorf("cannot read %s: %w", l.name, err)
	return l.err
}
