package store

import (
	"context"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
)

// RecordsBucket has the device's copies of the identity's records. The key is a record's id, and the value is
// 01 ‖ version 16 ‖ the record as it is sealed for the relay.
const RecordsBucket = "client/records/"

const copyVersion = 1

// Records holds the copies.
type Records struct{ bucket *bucket }

// Records returns the bucket of the copies.
func (s *Store) Records() *Records { return &Records{s.bucket(RecordsBucket)} }

// Load calls open for each copy, and reports those for which it returns false.
func (r *Records) Load(ctx context.Context, open func(id recordwire.ID, v recordwire.Version, sealed []byte) bool) error {
	const headSize = 1 + len(recordwire.Version{})
	return r.bucket.load(ctx, func(item inbox.Item) error {
		if len(item.Key) != len(recordwire.ID{}) || len(item.Value) < headSize || item.Value[0] != copyVersion {
			return ErrRecord
		}
		if !open(recordwire.ID([]byte(item.Key)), recordwire.Version(item.Value[1:]), item.Value[headSize:]) {
			return ErrRecord
		}
		return nil
	})
}

// Save writes a copy, and reports the error.
func (r *Records) Save(id recordwire.ID, v recordwire.Version, sealed []byte) {
	value := append([]byte{copyVersion}, v[:]...)
	r.bucket.tryPut(string(id[:]), append(value, sealed...))
}

// Delete deletes a copy, and reports the error.
func (r *Records) Delete(ctx context.Context, id recordwire.ID) {
	r.bucket.tryDelete(ctx, string(id[:]))
}
