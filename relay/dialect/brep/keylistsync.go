package brep

import (
	"context"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
)

func isShared(state relay.State) bool {
	_, ok := state.(inbox.SharedState)
	return ok
}

// loadLists is called at each login. An error refuses the login.
func (s *session) loadLists(ctx context.Context) error {
	state := s.port.State()
	err := s.common.blocks.load(ctx, state)
	if err == nil {
		err = s.common.contacts.load(ctx, state)
	}
	if err == nil {
		return nil
	}
	s.stateFailed(err)
	if isShared(state) { // another node can serve the client
		return &relay.Refusal{Code: relay.CodeOverloaded, Err: err}
	}
	return nil // a broken disk must not lock everyone out; the next login tries again
}

// load reads the lists, unless an earlier call has succeeded. Concurrent callers wait. In a cluster,
// the lists then follow the changes of all nodes.
func (l *keyLists) load(ctx context.Context, state relay.State) (err error) {
	l.loading.Lock()
	defer l.loading.Unlock()
	if l.loaded {
		return nil
	}
	defer func() { l.loaded = err == nil }()
	if shared, ok := state.(inbox.SharedState); ok {
		l.reset() // a failed attempt may have left entries that were deleted since
		return shared.Watch(ctx, l.bucket, l.apply)
	}
	for item, err := range state.Range(ctx, l.bucket, "") {
		if err != nil {
			return err
		}
		l.apply(item, false)
	}
	return nil
}

// apply ignores the limits, because every stored entry must take effect.
func (l *keyLists) apply(item inbox.Item, deleted bool) {
	switch x, ok := parseListing(item.Key); {
	case !ok:
	case deleted:
		l.forget(x)
	default:
		l.insert(x)
	}
}

func (l *keyLists) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all, l.per = nil, nil
	l.count.Store(0)
}
