package filestore

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
)

const day = 24 * time.Hour

// A fillableState refuses puts while it is full.
type fillableState struct {
	inbox.State
	full atomic.Bool
}

func (s *fillableState) Put(ctx context.Context, bucket, key string, value []byte) error {
	if s.full.Load() {
		return inbox.ErrStorageFull
	}
	return s.State.Put(ctx, bucket, key, value)
}

func upload(t *testing.T, k *Keeper, id fileframe.ID, ttl time.Duration, isLink bool) {
	require.NoError(t, k.Create(t.Context(), id, Uploader{}, 1))
	require.NoError(t, k.Write(t.Context(), id, 0, []byte{1}))
	_, err := k.Finish(t.Context(), id, Uploader{}, 1, int64(ttl/time.Second), isLink)
	require.NoError(t, err)
}

func TestExtension(t *testing.T) {
	for _, isFull := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) { testExtension(t, isFull) })
	}
}

func testExtension(t *testing.T, isFull bool) {
	dir, state := t.TempDir(), &fillableState{State: inbox.NewMemoryState(nil)}
	start := func(ttl time.Duration) *Keeper {
		return New(Config{
			Store: blob.NewDir(dir), State: state, Tasks: tasks.NewGroup(), Log: slog.New(slog.DiscardHandler),
			DoubtsClock: func() bool { return false }, FileBytes: 100, StoreBytes: 1 << 20, TTL: ttl, Extends: ttl == expiry.Lasting,
		})
	}
	const (
		noted = iota
		withoutNote
		fresh
		link
		short
		chosen
		freshLink
	)
	id := func(n byte) fileframe.ID { return fileframe.ID{n} }
	released := start(expiry.BriefFiles)
	upload(t, released, id(noted), 0, false)
	upload(t, released, id(withoutNote), 0, false)
	upload(t, released, id(link), 0, true)
	upload(t, released, id(short), 85*day, false)
	// A public relay of 0536fc56 has stored no notes, and only the marks of links.
	for _, n := range []byte{withoutNote, short} {
		file := id(n)
		require.NoError(t, state.Delete(t.Context(), noteBucket, string(file[:])))
		require.NoError(t, state.Delete(t.Context(), linkBucket, string(file[:])))
	}
	segments, err := filepath.Glob(filepath.Join(dir, "*", "*", "*"))
	require.NoError(t, err)
	for _, segment := range segments {
		require.NoError(t, os.Chtimes(segment, time.Now(), time.Now()))
	}

	time.Sleep(80 * day)
	k := start(expiry.Lasting)
	upload(t, k, id(fresh), 0, false)
	upload(t, k, id(chosen), 90*day, false)
	upload(t, k, id(freshLink), 0, true)
	readable := func(k *Keeper) (files []byte) {
		k.ExtendAll()
		k.Clean()
		synctest.Wait()
		for n := range byte(freshLink + 1) {
			if k.Read(t.Context(), id(n), 0, make([]byte, 1)) == nil {
				files = append(files, n)
			}
		}
		return files
	}
	state.full.Store(isFull)
	assert.Len(t, readable(k), freshLink+1)
	time.Sleep(365 * day)
	assert.Equal(t, []byte{noted, withoutNote, fresh}, readable(k))

	state.full.Store(false)
	time.Sleep(2 * day)
	readable(k)
	assert.Equal(t, []byte{noted, withoutNote, fresh}, readable(start(day)), "the records have been written")
	for f, err := range k.Files(t.Context()) {
		require.NoError(t, err)
		assert.Greater(t, time.Since(f.Time), 365*day)
		assert.Less(t, time.Since(f.Time), 450*day, "each file has an age")
	}
}
