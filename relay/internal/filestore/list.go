package filestore

import (
	"bytes"
	"cmp"
	"context"
	"iter"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
)

// A File is what the operator can learn about a stored file or an upload.
type File struct {
	Note
	ID         fileframe.ID
	Source     Source
	Bytes      int64 // what it counts against the quotas
	Unfinished bool
	IsLink     bool
}

// Files yields the files that have neither expired nor been erased, in the order of their ids. It holds no lock, and only
// one page of each bucket. A file that is uploaded meanwhile may be left out, or lack its note or mark.
func (k *Keeper) Files(ctx context.Context) iter.Seq2[File, error] {
	return func(yield func(File, error) bool) {
		state := k.config.State
		notes := newCursor(state.Range(ctx, noteBucket, ""))
		defer notes.stop()
		marks := newCursor(state.Range(ctx, linkBucket, ""))
		defer marks.stop()
		for item, err := range state.Range(ctx, recordBucket, "") {
			note, mark := notes.seek(item.Key), marks.seek(item.Key)
			if err := cmp.Or(err, notes.err, marks.err); err != nil {
				yield(File{}, err)
				return
			}
			id, r, err := decodeItem(item)
			if err != nil || r.isGone() { // counting reports a damaged record
				continue
			}
			f := File{
				Note:       decodeNote(note),
				ID:         id,
				Source:     r.source,
				Bytes:      r.usage().Bytes,
				Unfinished: r.stage == uploading,
				IsLink:     r.stage == complete && bytes.Equal(mark, r.mark(linkMark)),
			}
			if !yield(f, nil) {
				return
			}
		}
	}
}

// EraseFunc erases the files for which selects returns true, and returns how many it has erased.
func (k *Keeper) EraseFunc(ctx context.Context, selects func(File) bool) (n int, err error) {
	for f, err := range k.Files(ctx) {
		if err != nil {
			return n, err
		}
		if !selects(f) {
			continue
		}
		_, again, err := k.Erase(ctx, f.ID)
		if err != nil && err != ErrNotFound {
			return n, err
		}
		if err == nil && !again {
			n++
		}
	}
	return n, nil
}

// A cursor looks up ascending keys in one pass over a bucket. A Get for each would cost a cluster a round trip for each file.
type cursor struct {
	next func() (inbox.Item, error, bool)
	stop func()
	item inbox.Item
	err  error
}

func newCursor(items iter.Seq2[inbox.Item, error]) *cursor {
	next, stop := iter.Pull2(items)
	return &cursor{next: next, stop: stop}
}

// seek returns the value of a key, or nil.
func (c *cursor) seek(key string) []byte {
	for more := true; more && c.err == nil && c.item.Key < key; {
		c.item, c.err, more = c.next()
	}
	if c.item.Key != key {
		return nil
	}
	return c.item.Value
}
