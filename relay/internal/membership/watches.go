package membership

import (
	"bytes"
	"context"
	"sync"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

// Watches keeps caches of State buckets current on all nodes. It is safe for concurrent use.
type Watches struct {
	membership *Membership

	mu      sync.Mutex // held during the calls of apply, except those that load
	buckets map[string]*watch
}

type watch struct {
	apply   func(item inbox.Item, deleted bool)
	loading bool
	missed  []change // missed has the changes that have arrived while the bucket was loading.
}

type change struct {
	item    inbox.Item
	deleted bool
}

func newWatches(m *Membership) *Watches {
	w := &Watches{membership: m, buckets: make(map[string]*watch)}
	m.Bus.Handle(kindItem, w.receive)
	return w
}

// Watch implements inbox.SharedState.Watch. It listens first, then loads, and then applies the
// changes that it has missed, so it does not matter which of them the load has seen.
func (w *Watches) Watch(ctx context.Context, bucket string, apply func(inbox.Item, bool)) error {
	own := &watch{apply: apply, loading: true}
	w.mu.Lock()
	w.buckets[bucket] = own
	w.mu.Unlock()

	err := w.load(ctx, bucket, apply)

	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		delete(w.buckets, bucket)
		return err
	}
	for _, c := range own.missed {
		apply(c.item, c.deleted)
	}
	own.loading, own.missed = false, nil
	return nil
}

func (w *Watches) load(ctx context.Context, bucket string, apply func(inbox.Item, bool)) error {
	for item, err := range w.membership.config.State.Range(ctx, bucket, "") {
		if err != nil {
			return w.membership.Check(err)
		}
		apply(item, false)
	}
	return w.membership.Err()
}

// IsWatched reports whether changes to a bucket must be made with Write.
func (w *Watches) IsWatched(bucket string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.buckets[bucket] != nil
}

// Write commits a change together with its event, and waits until that has been applied here.
func (w *Watches) Write(ctx context.Context, write cluster.Write) error {
	bus := w.membership.Bus
	if err := bus.WaitForRoom(w.membership.Within(ctx)); err != nil {
		return err
	}
	bus.Publish(Record{
		Kind: kindItem, Writes: []cluster.Write{write},
		Body: Body{}.Text(write.Bucket).Text(write.Key).Bytes(write.Value).Bool(write.Delete),
	})
	if err := bus.Sync(); err != nil {
		return err
	}
	return bus.Sync() // an event can arrive before its write is durable, but the next one cannot
}

func (w *Watches) receive(in *Incoming) {
	bucket := in.Text()
	c := change{inbox.Item{Key: in.Text(), Value: bytes.Clone(in.Bytes())}, in.Bool()}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch watch := w.buckets[bucket]; {
	case watch == nil || !in.OK():
	case watch.loading:
		watch.missed = append(watch.missed, c)
	default:
		watch.apply(c.item, c.deleted)
	}
}
