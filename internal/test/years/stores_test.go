//go:build long || medium

package years

import (
	"context"
	"path"
	"sync"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
)

// A listedState is a State in memory that can be listed.
type listedState struct {
	inbox.State
	buckets sync.Map // their names, as keys
}

func newListedState() *listedState { return &listedState{State: inbox.NewMemoryState(nil)} }

func (s *listedState) Put(ctx context.Context, bucket, key string, value []byte) error {
	s.buckets.Store(bucket, nil)
	return s.State.Put(ctx, bucket, key, value)
}

func (s *listedState) each(w *world, visit func(bucket string, item inbox.Item) error) {
	for bucket := range s.buckets.Range {
		for item, err := range s.Range(w.ctx(), bucket.(string), "") {
			w.must("list a store", err)
			w.must("visit an item", visit(bucket.(string), item))
		}
	}
}

func (s *listedState) clone(w *world) *listedState {
	copied := newListedState()
	s.each(w, func(bucket string, item inbox.Item) error {
		return copied.Put(w.t.Context(), bucket, item.Key, item.Value)
	})
	return copied
}

// A memoryStore is a node.Store that outlasts its node.
type memoryStore struct {
	*inbox.Memory
	state *listedState
}

func (s *memoryStore) Inbox() inbox.Store { return s }
func (s *memoryStore) State() inbox.State { return s.state }
func (s *memoryStore) Durable() bool      { return true }

// A fileStore is a relay's store for files that can be listed.
type fileStore struct {
	blob.Memory
	folders sync.Map // their names, as keys
}

func (*fileStore) Durable() bool { return true }

func (s *fileStore) Put(ctx context.Context, name string, data []byte) error {
	s.folders.Store(path.Dir(name), nil)
	return s.Memory.Put(ctx, name, data)
}

func (s *fileStore) segments(w *world) (all []blob.Segment) {
	for folder := range s.folders.Range {
		for segment, err := range s.List(w.t.Context(), folder.(string)) {
			w.must("list the files", err)
			all = append(all, segment)
		}
	}
	return all
}

func (s *fileStore) clone(w *world) *fileStore {
	copied := new(fileStore)
	for _, segment := range s.segments(w) {
		data := make([]byte, segment.Size)
		w.must("read a file", s.Get(w.t.Context(), segment.Name, 0, data))
		w.must("copy a file", copied.Put(w.t.Context(), segment.Name, data))
	}
	return copied
}
