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
