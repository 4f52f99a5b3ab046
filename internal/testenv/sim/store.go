package sim

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv/faulty"
)

// An Outage makes all calls of some stores fail while it lasts.
type Outage struct{ mode atomic.Pointer[faulty.Mode] }

// During causes the outage while f runs.
func (o *Outage) During(mode faulty.Mode, f func()) {
	o.mode.Store(&mode)
	f()
	o.mode.Store(nil)
}

// Last causes the outage for a time, and returns when it is over.
func (o *Outage) Last(d time.Duration, mode faulty.Mode) { o.During(mode, func() { time.Sleep(d) }) }

// Enter implements faulty.Injector.
func (o *Outage) Enter(_ faulty.Site, special ...faulty.Mode) faulty.Mode {
	switch mode := o.mode.Load(); {
	case mode == nil:
		return faulty.Works
	case slices.Contains(special, *mode):
		return *mode
	}
	return faulty.Once
}

// ErrCrashed is the error of a write to a MortalStore whose program is dead.
var ErrCrashed = errors.New("the program has crashed")

// A MortalStore refuses writes from a program that has crashed or ended.
type MortalStore struct {
	inbox.State
	IsDead func() bool
}

func (s MortalStore) Put(ctx context.Context, bucket, key string, value []byte) error {
	if s.IsDead() {
		return ErrCrashed
	}
	return s.State.Put(ctx, bucket, key, value)
}

func (s MortalStore) Delete(ctx context.Context, bucket, key string) error {
	if s.IsDead() {
		return ErrCrashed
	}
	return s.State.Delete(ctx, bucket, key)
}
