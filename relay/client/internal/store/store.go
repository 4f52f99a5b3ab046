// Package store owns everything that a client persists: the names of the buckets, and the
// layout and version of each record. Records that were written by a release must stay readable.
//
// A record that cannot be decoded is reported and kept, since a newer version may have written
// it. Only the journal, the groups, their moves, the appends, the invitations and the relays have a version.
// The other records predate that rule, so a new layout for one of them needs a new bucket. Integers are big-endian.
//
// Types are safe for concurrent use unless their comment says otherwise. No lock is held while
// the underlying inbox.State is called, except those that order the writes of [Seen] and [Device].
package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
)

// The name of a bucket is one of these prefixes followed by the identity's public key.
const (
	OutboxBucket   = "client/outbox/"
	SeenBucket     = "client/seen/"
	FilesBucket    = "client/files/"
	CardsBucket    = "client/cards/"    // encrypted
	ContactsBucket = "client/contacts/" // encrypted
	GroupsBucket   = "client/groups/"   // encrypted
	AppendsBucket  = "client/appends/"  // encrypted
	WrittenBucket  = "client/written/"  // encrypted

	InvitationsBucket = "client/invitations/" // encrypted
)

// Timeout bounds each background operation, and thus how long a client takes to close.
const Timeout = 10 * time.Second

// batchSize is how many changes are made concurrently, so that they can share one disk write.
const batchSize = 64

// ErrRecord is reported for a record that cannot be decoded.
var ErrRecord = errors.New("client: a stored record is damaged or was written by a newer version; it is kept but not used")

// ErrFailed is wrapped together with the errors of the inbox.State.
var ErrFailed = errors.New("client: store")

// A Store is one identity's part of an inbox.State.
type Store struct {
	State    inbox.State
	Identity *crypto.Identity
	Memory   inbox.Gauge // Memory measures State, if that is the memory of a client without a Store. Otherwise it is nil.

	// Failed receives the errors of background work and of undecodable records, with the prefix
	// of their bucket.
	Failed func(bucket string, err error)
}

// A bucket holds the records of one kind.
type bucket struct {
	state  inbox.State
	name   string
	report func(error)
}

func (s *Store) bucket(prefix string) *bucket {
	return &bucket{s.State, prefix + s.Identity.Public().String(), func(err error) { s.Failed(prefix, err) }}
}

// load calls decode for each record, in order of the keys, and reports its errors.
func (b *bucket) load(ctx context.Context, decode func(inbox.Item) error) error {
	for item, err := range b.state.Range(ctx, b.name, "") {
		if err != nil {
			return wrap(err)
		}
		if err := decode(item); err != nil {
			b.report(err)
		}
	}
	return nil
}

// tryPut writes a record and returns true, or reports the error.
func (b *bucket) tryPut(key string, value []byte) bool {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	err := b.state.Put(ctx, b.name, key, value)
	if err != nil {
		b.report(err)
	}
	return err == nil
}

// tryDelete deletes records, and reports the first error. Like tryPut, it goes on when the client closes, which would
// otherwise be reported as a failure of the store.
func (b *bucket) tryDelete(ctx context.Context, keys ...string) {
	b.deleteBatches(context.WithoutCancel(ctx), keys)
}

// deleteBatches deletes records in batches, and reports the first error, even if that is the end of ctx.
// It returns true if there was none.
func (b *bucket) deleteBatches(ctx context.Context, keys []string) bool {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	var failed atomic.Bool
	for batch := range slices.Chunk(keys, batchSize) {
		var deleting sync.WaitGroup
		for _, key := range batch {
			deleting.Go(func() {
				if err := b.state.Delete(ctx, b.name, key); err != nil && !failed.Swap(true) {
					b.report(err)
				}
			})
		}
		deleting.Wait()
	}
	return !failed.Load()
}

// takeBatch removes up to batchSize keys from the front of a list and returns them.
func takeBatch(keys *[]string) []string {
	n := min(len(*keys), batchSize)
	batch := (*keys)[:n:n]
	*keys = (*keys)[n:]
	return batch
}

// numberKey returns a key that sorts in the order of n.
func numberKey(n uint64) string { return string(binary.BigEndian.AppendUint64(nil, n)) }

// notFuture replaces a stored time that was taken from a wrong clock with the present.
func notFuture(t, now time.Time) time.Time {
	if t.After(now) {
		return now
	}
	return t
}

// wrap marks an error as the store's. A cancellation is the caller's doing, whereas a timeout shows that the store is slow.
func wrap(err error) error {
	if err != nil && !errors.Is(err, context.Canceled) {
		err = fmt.Errorf("%w: %w", ErrFailed, err)
	}
	return err
}
