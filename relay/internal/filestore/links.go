package filestore

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/sotto-relay/sotto/internal/wire/fileframe"
)

// linkBucket has a mark for each file that was uploaded as a link.
const linkBucket = "file-links"

const markVersion = 1

// linkMark returns the mark of a complete file. A mark can outlast its file, so it
// has the expiry, and does not fit a later file with the same id.
func (r record) linkMark() []byte {
	return binary.BigEndian.AppendUint64([]byte{markVersion}, uint64(r.expires))
}

// LinkSize returns the size of a complete file that was uploaded as a link. For any other id, the error is ErrNotFound.
func (k *Keeper) LinkSize(ctx context.Context, id fileframe.ID) (int64, error) {
	mark, isMarked, err := k.config.State.Get(ctx, linkBucket, string(id[:]))
	if err != nil {
		return 0, err
	}
	if !isMarked {
		return 0, ErrNotFound
	}
	r, err := k.records.get(ctx, id)
	if err != nil {
		return 0, err
	}
	if !r.is(complete) || !bytes.Equal(mark, r.linkMark()) {
		return 0, ErrNotFound
	}
	return r.size, nil
}
