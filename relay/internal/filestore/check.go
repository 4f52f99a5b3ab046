package filestore

import (
	"context"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
)

// Check counts the complete files whose segments are all in the store with the right sizes, and the others.
func Check(ctx context.Context, state inbox.State, store blob.Store) (whole, damaged int, err error) {
	for item, err := range state.Range(ctx, recordBucket, "") {
		if err != nil {
			return 0, 0, err
		}
		id, r, err := decodeItem(item)
		if err == nil && !r.is(complete) {
			continue
		}
		if err == nil {
			err = checkSegments(ctx, store, r.folderOf(id), r.size)
		}
		switch err {
		case nil:
			whole++
		case errRecord, errNoUpload:
			damaged++
		default:
			return 0, 0, err
		}
	}
	return whole, damaged, nil
}

// sampleSize is how many files MissesFiles looks at. Their ids are random, so the first ones are a fair sample.
const sampleSize = 16

// MissesFiles reports whether the store lacks segments of a few complete files, as it does if they were put into
// another one. It ignores failures, which are reported when the stores are used.
func MissesFiles(ctx context.Context, state inbox.State, store blob.Store) bool {
	checked := 0
	for item, err := range state.Range(ctx, recordBucket, "") {
		if err != nil || checked == sampleSize {
			break
		}
		id, r, err := decodeItem(item)
		if err != nil || !r.is(complete) {
			continue
		}
		err = checkSegments(ctx, store, r.folderOf(id), r.size)
		if err != nil {
			return err == errNoUpload
		}
		checked++
	}
	return false
}
