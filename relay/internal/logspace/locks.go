package logspace

import (
	"context"
	"sync"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// locks has a lock for each log. They are held during commits, so unlike those of package statelock, no
// two logs share one. The zero value is ready to use.
type locks struct {
	mu    sync.Mutex
	inUse map[logs.ID]*lock
}

type lock struct {
	held  chan struct{}
	users int // the holder and those who wait
}

func (ls *locks) lock(ctx context.Context, id logs.ID) (unlock func(), err error) {
	l := ls.use(id, 1)
	select {
	case l.held <- struct{}{}:
		return func() { <-l.held; ls.use(id, -1) }, nil
	case <-ctx.Done():
		ls.use(id, -1)
		return nil, ctx.Err()
	}
}

func (ls *locks) use(id logs.ID, users int) *lock {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.inUse == nil {
		ls.inUse = make(map[logs.ID]*lock)
	}
	l := ls.inUse[id]
	if l == nil {
		l = &lock{held: make(chan struct{}, 1)}
		ls.inUse[id] = l
	}
	if l.users += users; l.users == 0 {
		delete(ls.inUse, id)
	}
	return l
}
