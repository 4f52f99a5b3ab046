package inbox

import "context"

// A SharedState is a State that other processes change too. The State of a relay.Server in a
// cluster implements it. Code that caches a State's values, or reads and then writes them, must
// check for this interface.
type SharedState interface {
	State

	// Lock waits until no other caller in any process holds the lock with this name, and takes it.
	// The caller must soon call unlock, once. If the lock is lost before that, writes fail.
	Lock(ctx context.Context, name string) (unlock func(), err error)

	// Watch calls apply for each item of a bucket before it returns, and then for each change, in
	// the same order in all processes. A change may be applied again, followed by the later ones.
	// A Put or Delete in this process returns after its change has been applied here. Every
	// process that writes to the bucket must watch it.
	//
	// The calls of apply do not overlap, and must not block or use the State. A bucket has one
	// watcher, which a second Watch replaces. The watch ends when the server loses its cluster,
	// which also discards the values of relay.Port.Shared.
	Watch(ctx context.Context, bucket string, apply func(item Item, deleted bool)) error
}
