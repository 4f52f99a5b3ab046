// Package mirror keeps a table in memory equal to a bucket of a State. The table supplies an [Apply] function. A [Reader] fills
// it, [Write] changes it together with the bucket, and a [Loader] repeats a read that has failed.
package mirror

import (
	"bytes"
	"context"

	"github.com/sotto-relay/sotto/inbox"
)

// An Apply function changes one item of the copy in memory. It must not block or use the State.
type Apply = func(item inbox.Item, deleted bool)

// A Reader applies each item of a bucket. In a cluster, it goes on to apply the changes of all nodes.
type Reader = func(ctx context.Context, bucket string, apply Apply) error

// ReaderOf returns the Reader of a State.
func ReaderOf(state inbox.State) Reader {
	if shared, ok := state.(inbox.SharedState); ok {
		return shared.Watch
	}
	return func(ctx context.Context, bucket string, apply Apply) error {
		for item, err := range state.Range(ctx, bucket, "") {
			if err != nil {
				return err
			}
			apply(item, false)
		}
		return nil
	}
}

// Write changes an item in the State and in its copy. A nil value deletes it. Writes of the same key must not overlap.
//
// A write can take effect and still report an error. The copy then follows the State, if that can be read.
func Write(ctx context.Context, state inbox.State, bucket string, item inbox.Item, apply Apply) (err error) {
	deleted := item.Value == nil
	if deleted {
		err = state.Delete(ctx, bucket, item.Key)
	} else {
		err = state.Put(ctx, bucket, item.Key, item.Value)
	}
	if _, ok := state.(inbox.SharedState); ok {
		return err // the Reader applies it, in the same order on all nodes
	}
	if err == nil || isStored(ctx, state, bucket, item) {
		apply(item, deleted)
	}
	return err
}

func isStored(ctx context.Context, state inbox.State, bucket string, item inbox.Item) bool {
	value, found, err := state.Get(ctx, bucket, item.Key)
	return err == nil && found == (item.Value != nil) && bytes.Equal(value, item.Value)
}
