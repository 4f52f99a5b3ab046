package state

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofrs/flock"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/inboxtest"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

func TestMain(m *testing.M) { testenv.Main(m) }

func open(t testing.TB, dir string) *Store {
	t.Helper()
	s, err := Open(dir)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, s.Close()) })
	return s
}

func put(t testing.TB, s *Store, bucket, key, value string) {
	t.Helper()
	require.NoError(t, s.Put(t.Context(), bucket, key, []byte(value)))
}

// contents returns the items of a bucket as "key=value".
func contents(t testing.TB, s *Store, bucket string) (items []string) {
	t.Helper()
	for item, err := range s.Range(t.Context(), bucket, "") {
		require.NoError(t, err)
		items = append(items, item.Key+"="+string(item.Value))
	}
	return items
}

// committedLog returns the log without the zeros at its end.
func committedLog(t testing.TB, dir string) []byte {
	t.Helper()
	b := readLog(t, dir)
	h, err := decodeHeader([headerSize]byte(b))
	require.NoError(t, err)
	return b[:h.committed]
}

func readLog(t testing.TB, dir string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, logName))
	require.NoError(t, err)
	return b
}

// fastDir returns a temporary directory, in memory if possible, for a test that syncs thousands of times.
func fastDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "sotto-state")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { assert.NoError(t, os.RemoveAll(dir)) })
	return dir
}

func TestConformance(t *testing.T) {
	t.Parallel()
	inboxtest.TestState(t, func(t *testing.T) inbox.State { return open(t, filepath.Join(fastDir(t), "new", "folders")) },
		&inboxtest.Options{ReopenState: func(t *testing.T, s inbox.State) inbox.State {
			require.NoError(t, s.Close())
			return open(t, s.(*Store).slots.dir)
		}})
}

// The values are large enough for the log to be rewritten meanwhile.
func TestStoresSeeEachOthersChanges(t *testing.T) {
	t.Parallel()
	const writers, rounds, size = 4, 40, 100 << 10
	dir := t.TempDir()
	reader := open(t, dir)
	var writing sync.WaitGroup
	for w := range writers {
		s := open(t, dir)
		writing.Go(func() {
			for i := range rounds {
				value := bytes.Repeat([]byte{byte(i)}, size)
				assert.NoError(t, s.Put(t.Context(), "large", fmt.Sprint(w), value))
				assert.NoError(t, s.Put(t.Context(), "small", fmt.Sprint(w, i), nil))
				got, _, err := reader.Get(t.Context(), "large", fmt.Sprint(w))
				assert.NoError(t, err)
				assert.True(t, bytes.Equal(value, got), "round %d of writer %d", i, w)
			}
		})
	}
	writing.Wait()
	assert.Len(t, contents(t, open(t, dir), "small"), writers*rounds)
	assert.Less(t, len(readLog(t, dir)), writers*rounds*size*3/4)
}

func TestCloseLeavesLittleToRead(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := open(t, dir)
	put(t, s, "b", "k", string(make([]byte, 2*slackAtClose)))
	put(t, s, "b", "k", "small")
	require.NoError(t, s.Close())
	assert.Less(t, len(readLog(t, dir)), 100)
	assert.Equal(t, []string{"k=small"}, contents(t, open(t, dir), "b"))
}

func TestDeletedCardKeysLeaveTheFile(t *testing.T) {
	t.Parallel()
	const cards = store.CardsBucket + "me"
	dir := t.TempDir()
	s, other := open(t, dir), open(t, dir)
	put(t, s, cards, "1", "first secret")
	put(t, s, cards, "2", "second secret")
	assert.Len(t, contents(t, other, cards), 2)
	require.NoError(t, s.Delete(t.Context(), cards, "1"))
	assert.NotContains(t, string(readLog(t, dir)), "first secret")
	assert.Equal(t, []string{"2=second secret"}, contents(t, other, cards))

	// If the rewrite fails, Close says so, and the next Open does it.
	obstacle := filepath.Join(dir, logName+temporarySuffix)
	require.NoError(t, os.MkdirAll(filepath.Join(obstacle, "x"), 0o700))
	require.NoError(t, s.Delete(t.Context(), cards, "2"))
	assert.ErrorContains(t, s.Close(), "cannot remove deleted values")
	require.NoError(t, os.RemoveAll(obstacle))
	assert.Empty(t, contents(t, open(t, dir), cards))
	assert.NotContains(t, string(readLog(t, dir)), "second secret")
}

func TestLockedDirectoryDelaysOnlyWrites(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := open(t, dir)
	put(t, s, "b", "k", "before")
	suspended := flock.New(filepath.Join(dir, writeLockName))
	require.NoError(t, suspended.Lock())

	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error)
	go func() { result <- s.Put(ctx, "b", "k", []byte("canceled")) }()
	require.Eventually(t, s.writer.contended.Load, time.Minute, time.Millisecond)
	assert.Equal(t, []string{"k=before"}, contents(t, s, "b"))
	cancel()
	err := <-result
	assert.ErrorIs(t, err, context.Canceled)
	assert.ErrorIs(t, err, errLocked)

	go func() { result <- s.Put(t.Context(), "b", "k", []byte("closed")) }()
	require.NoError(t, s.Close())
	assert.ErrorIs(t, <-result, inbox.ErrClosed)
	require.NoError(t, suspended.Unlock())
	assert.Equal(t, []string{"k=before"}, contents(t, open(t, dir), "b"))
}

func TestWaitForTheLockIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, t.TempDir())
		synctest.Wait()
		// A goroutine that really waited for the lock would stop the fake clock.
		s.writer.running = true
		s.writer.contended.Store(true)
		start := time.Now()
		assert.ErrorIs(t, s.Put(t.Context(), "b", "k", nil), errLocked)
		assert.Equal(t, maxWait, time.Since(start))
	})
}

func TestConcurrentChangesShareAFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		s := open(t, dir)
		synctest.Wait()
		s.writer.running = true // as during an earlier write
		for i := range 50 {
			go func() { assert.NoError(t, s.Put(t.Context(), "b", fmt.Sprint(i), nil)) }()
		}
		synctest.Wait()
		s.writer.run()
		synctest.Wait()
		changes, _, _ := decodeFrame(header{s.log.read.generation, headerSize}, readLog(t, dir)[headerSize:])
		assert.Len(t, changes, 50)
	})
}
