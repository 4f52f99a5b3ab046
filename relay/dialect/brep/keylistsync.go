package brep

import (
	"context"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/mirror"
)

// loadLists is called at each login. An error refuses the login, since the key may be one that others have blocked.
func (s *session) loadLists(ctx context.Context) error {
	if err := s.common.lists.Load(ctx); err != nil {
		s.port.Ignored("state store failed")
		return &relay.Refusal{Code: relay.CodeOverloaded, Err: err}
	}
	return nil
}

// newListLoader returns the loader of some lists. In a cluster, they then follow the changes of all nodes.
func newListLoader(server *host.Server, lists ...*keyLists) *mirror.Loader {
	read := mirror.ReaderOf(server.State)
	return mirror.NewLoader("the blocked keys and contacts", server.Log, func(ctx context.Context) error {
		for len(lists) > 0 {
			l := lists[0]
			l.reset() // a failed attempt may have left entries that were deleted since
			if err := read(ctx, l.bucket, l.apply); err != nil {
				return err
			}
			lists = lists[1:]
		}
		return nil
	})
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
