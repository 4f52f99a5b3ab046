package filestore

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
)

var errIncomplete = errors.New("a part is missing or has the wrong size")

// FindDamaged counts the complete files that can be read, and calls found for each of the others. A failure of the blob
// store counts as damage to the file that was being checked.
func FindDamaged(ctx context.Context, state inbox.State, store blob.Store, found func(fileframe.ID, error)) (whole int, err error) {
	for item, err := range state.Range(ctx, recordBucket, "") {
		if err != nil {
			return 0, err
		}
		id, r, err := decodeItem(item)
		if err == nil && !r.is(complete) {
			continue
		}
		if err == nil {
			err = checkReadable(ctx, store, id, r)
		}
		switch {
		case err == nil:
			whole++
		case ctx.Err() != nil:
			return 0, ctx.Err()
		case err == errNoUpload:
			found(id, errIncomplete)
		default:
			found(id, err)
		}
	}
	return whole, nil
}

// CountDamaged counts the files that FindDamaged would report. The stores may be in use.
func (k *Keeper) CountDamaged(ctx context.Context) (damaged int, err error) {
	_, err = FindDamaged(ctx, k.config.State, k.config.Store, func(id fileframe.ID, _ error) {
		_, err := k.Size(ctx, id)
		if err != ErrNotFound { // otherwise it has been erased, or has expired, since its record was read
			damaged++
		}
	})
	return damaged, err
}

// checkReadable is like checkStored, and then reads the first byte of each segment. Reading all bytes would make a
// nightly backup take hours, and the relay cannot verify them.
func checkReadable(ctx context.Context, store blob.Store, id fileframe.ID, r record) error {
	err := checkStored(ctx, store, id, r)
	var first [1]byte
	for offset := int64(0); err == nil && offset < r.size; offset += fileframe.SegmentSize {
		err = store.Get(ctx, r.segmentAt(id, offset), 0, first[:])
	}
	return err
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
