package brep

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
)

// A blockSync keeps a server's blocks in memory equal to those in the state store.
type blockSync interface {
	// prepare is called at each login. An error refuses the login.
	prepare(ctx context.Context, s *session) error

	// add stores a block. The caller holds the lock of x.by.
	add(ctx context.Context, x block) error
}

func newBlockSync(b *blocks, state relay.State) blockSync {
	if shared, ok := state.(inbox.SharedState); ok {
		return watchedBlocks{b, shared}
	}
	return loadedBlocks{b, state}
}

// loadedBlocks is the blockSync of a single relay, which reads the bucket once.
type loadedBlocks struct {
	cache *blocks
	state relay.State
}

func (b loadedBlocks) prepare(ctx context.Context, s *session) error {
	if err := b.cache.load(ctx, b.state); err != nil {
		s.stateFailed(err) // a broken disk must not lock everyone out; the next login tries again
	}
	return nil
}

func (b loadedBlocks) add(ctx context.Context, x block) error { return b.cache.add(ctx, b.state, x) }

// watchedBlocks is the blockSync of a node in a cluster, which follows the changes of all nodes.
type watchedBlocks struct {
	cache *blocks
	state inbox.SharedState
}

func (b watchedBlocks) prepare(ctx context.Context, s *session) error {
	err := b.cache.loadOnce(func() error {
		b.cache.reset() // a failed attempt may have left blocks that were deleted since
		return b.state.Watch(ctx, blocksBucket, b.apply)
	})
	if err != nil {
		s.stateFailed(err)
		return &relay.Refusal{Code: relay.CodeOverloaded, Err: err}
	}
	return nil
}

// apply ignores the limits, because all nodes must enforce every stored block.
func (b watchedBlocks) apply(item inbox.Item, deleted bool) {
	x, ok := parseBlock(item.Key)
	if !ok {
		return
	}
	if deleted {
		b.cache.forget(x)
		return
	}
	b.cache.mu.Lock()
	defer b.cache.mu.Unlock()
	b.cache.insert(x)
}

// add writes even a block that is in memory, since its deletion may be on the way from another node.
func (b watchedBlocks) add(ctx context.Context, x block) error {
	b.cache.mu.RLock()
	err := b.cache.checkRoom(x)
	b.cache.mu.RUnlock()
	if err != nil {
		return err
	}
	return b.state.Put(ctx, blocksBucket, x.stateKey(), encodeTime(time.Now()))
}
