package clustered

import (
	"bytes"
	"context"
	"iter"
	"strings"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/membership"
)

// State returns the cluster's State with locks and watches. It may be called before Start.
//
// If a call fails because the cluster is unavailable, the sessions have been silenced by the time it
// returns. A dialect therefore cannot report that as a refusal, which clients would take as final.
func (n *Node) State() inbox.SharedState { return sharedState{n} }

type sharedState struct{ node *Node }

// use calls f within the current membership.
func (s sharedState) use(f func(*membership.Membership, inbox.State) error) error {
	p, err := s.node.Parts()
	if err != nil {
		return err
	}
	return p.Membership.Check(f(p.Membership, s.node.config.Cluster.State()))
}

func (s sharedState) Get(ctx context.Context, bucket, key string) (value []byte, ok bool, err error) {
	err = s.use(func(_ *membership.Membership, state inbox.State) (err error) {
		value, ok, err = state.Get(ctx, bucket, key)
		return err
	})
	return value, ok, err
}

func (s sharedState) Put(ctx context.Context, bucket, key string, value []byte) error {
	return s.use(func(m *membership.Membership, state inbox.State) error {
		if m.Watches.IsWatched(bucket) {
			return m.Watches.Write(ctx, cluster.Write{Bucket: bucket, Key: strings.Clone(key), Value: bytes.Clone(value)})
		}
		return state.Put(ctx, bucket, key, value)
	})
}

func (s sharedState) Delete(ctx context.Context, bucket, key string) error {
	return s.use(func(m *membership.Membership, state inbox.State) error {
		if m.Watches.IsWatched(bucket) {
			return m.Watches.Write(ctx, cluster.Write{Bucket: bucket, Key: strings.Clone(key), Delete: true})
		}
		return state.Delete(ctx, bucket, key)
	})
}

func (s sharedState) Range(ctx context.Context, bucket, from string) iter.Seq2[inbox.Item, error] {
	return func(yield func(inbox.Item, error) bool) {
		err := s.use(func(_ *membership.Membership, state inbox.State) error {
			for item, err := range state.Range(ctx, bucket, from) {
				if err != nil || !yield(item, nil) {
					return err
				}
			}
			return nil
		})
		if err != nil {
			yield(inbox.Item{}, err)
		}
	}
}

func (s sharedState) Lock(ctx context.Context, name string) (unlock func(), err error) {
	err = s.use(func(m *membership.Membership, _ inbox.State) (err error) {
		unlock, err = m.Locks.Lock(ctx, name)
		return err
	})
	return unlock, err
}

func (s sharedState) Watch(ctx context.Context, bucket string, apply func(inbox.Item, bool)) error {
	return s.use(func(m *membership.Membership, _ inbox.State) error { return m.Watches.Watch(ctx, bucket, apply) })
}

// Close does nothing: the State belongs to the Cluster.
func (s sharedState) Close() error { return nil }
