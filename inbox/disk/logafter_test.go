package disk

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

// checkPage compares a page after one of a log's entries with what Entries yields.
func (w *twin) checkPage(to inbox.Address) {
	want, after := entriesOf(w.T, w.db, to), uint64(0)
	if n := w.rnd.IntN(len(want) + 1); n > 0 {
		after, want = want[n-1].Seq, want[n:]
	}
	maxBytes := w.rnd.IntN(100) + w.maybe(2, 3*partSize)
	anchor, page, more, err := store{w.db}.Page(ctx, to, after, maxBytes)
	if _, isLog := logOf(to); !isLog {
		require.ErrorIs(w, err, errors.ErrUnsupported)
		return
	}
	require.NoError(w, err)
	require.Equal(w, after != 0, anchor != nil)
	n := 0
	for ; n < len(want) && (n == 0 || len(want[n].Data) <= maxBytes); n++ {
		maxBytes -= len(want[n].Data)
	}
	require.Equal(w, plain(want[:n]...), plain(page...))
	require.Equal(w, n < len(want), more)
}

func TestPageLeavesDamageToEntries(t *testing.T) {
	for _, spoiled := range []int{20, 49} { // the second has external data
		o := &Options{FS: vfs.NewMem(), tune: func(o *pebble.Options) {
			quiet(o)
			o.DisableAutomaticCompactions, o.Levels[0].BlockSize = true, 1024
		}}
		db := reopen(t, o)
		appendNumbered(t, db, feed, 0, 60, time.Time{})
		require.NoError(t, db.Close())
		spoilEntry(t, o.FS, spoiled)
		db = reopen(t, o)
		_, _, _, err := store{db}.Page(ctx, feed, 0, 1<<20)
		require.ErrorIs(t, err, errors.ErrUnsupported)
		require.NoError(t, db.Close())
	}
}
