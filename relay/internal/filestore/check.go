package filestore

import (
	"context"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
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
			err = checkStored(ctx, store, id, r)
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

// checkStored returns errNoUpload if a segment of a complete file is missing or has the wrong size. It ignores surplus
// segments, because a backup or a crash can come before Finish has deleted them.
func checkStored(ctx context.Context, store blob.Store, id fileframe.ID, r record) error {
	missing := r.size
	for s, err := range store.List(ctx, r.folderOf(id)) {
		if err != nil {
			return err
		}
		if isPart(s, r.size) {
			missing -= s.Size
		}
	}
	if missing != 0 {
		return errNoUpload
	}
	return nil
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
		err = checkStored(ctx, store, id, r)
		if err != nil {
			return err == errNoUpload
		}
		checked++
	}
	return false
}
