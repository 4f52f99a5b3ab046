package filestore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"time"

	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
)

// linkBucket has a mark for each file that was uploaded as a link, or with a lifetime of its own.
const linkBucket = "file-links"

// The first byte of a mark is its kind. Releases up to 0536fc56 know only linkMark.
const (
	linkMark     = 1
	lifetimeMark = 2
)

// mark returns the mark for a complete file. A mark can outlast its file. It includes the file's expiry, so that it
// does not match a later file with the same ID.
func (r record) mark(kind byte) []byte {
	return binary.BigEndian.AppendUint64([]byte{kind}, uint64(r.expires))
}

// hasMark reports whether mark, which may be of either kind, belongs to this file.
func (r record) hasMark(mark []byte) bool { return len(mark) > 0 && bytes.Equal(mark, r.mark(mark[0])) }

// terms returns the lifetime of a new file in seconds, and the kind of its mark or zero. wanted is zero for the default.
func (c *Config) terms(wanted int64, isLink bool) (ttl int64, mark byte) {
	longest := int64((c.TTL-1)/time.Second) + 1
	switch {
	case isLink && wanted == 0 && c.Extends: // anybody may get hold of a link, so it is brief unless the uploader asks for more
		return int64(expiry.BriefFiles / time.Second), linkMark
	case isLink:
		return min(cmp.Or(wanted, longest), longest), linkMark
	case wanted > 0 && wanted < longest:
		return wanted, lifetimeMark
	}
	return longest, 0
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
	if !r.is(complete) || !bytes.Equal(mark, r.mark(linkMark)) {
		return 0, ErrNotFound
	}
	return r.size, nil
}
