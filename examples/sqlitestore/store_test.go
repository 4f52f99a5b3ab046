package sqlitestore

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

// These tests cover what the conformance suites leave to each store.

var bob = inbox.Address{Realm: 1, Name: "bob"}

func letter(data []byte) *inbox.Entry {
	return &inbox.Entry{To: bob, From: inbox.Address{Realm: 1, Name: "ann"}, Data: data, Stored: time.Now()}
}

func putAndWait(s inbox.Store, e *inbox.Entry, q inbox.Quota) inbox.Result {
	answer := make(chan inbox.Result, 1)
	s.Put(context.Background(), e, q, func(r inbox.Result) { answer <- r })
	return <-answer
}

// contents returns the bytes of all files in a directory.
func contents(t *testing.T, dir string) (all []byte) {
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, f := range files {
		b, err := os.ReadFile(filepath.Join(dir, f.Name()))
		require.NoError(t, err)
		all = append(all, b...)
	}
	return all
}

func TestCommitsAreSynced(t *testing.T) {
	db := open(t, t.TempDir(), nil)
	var level int
	require.NoError(t, db.use(t.Context(), func(c *conn) error { return c.query("PRAGMA synchronous").scan(&level) }))
	require.Equal(t, 2, level, "FULL")
}

func TestRemovedDataLeavesTheFiles(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	dir := t.TempDir()
	s := store{openUnsynced(t, dir)}
	mark := func(seq uint64) []byte { return fmt.Appendf(nil, "<secret %04d>", seq) }

	const n = 2000
	for seq := uint64(1); seq <= n; seq++ {
		data := bytes.Repeat(mark(seq), []int{2, 10, 40, 100, 300}[random.IntN(5)])
		require.Equal(t, seq, putAndWait(s, letter(data), inbox.Quota{}).Seq)
		require.NoError(t, s.db.State().Put(t.Context(), "b", fmt.Sprint(seq), data))
	}
	order := random.Perm(n)
	removed := order[:n*3/4]
	for i, index := range removed {
		seq := uint64(index + 1)
		if i%2 == 0 {
			_, err := s.Delete(t.Context(), bob, seq)
			require.NoError(t, err)
			require.NoError(t, s.db.State().Delete(t.Context(), "b", fmt.Sprint(seq)))
		} else {
			replacement := &inbox.Entry{Seq: seq, Flags: 1, Data: []byte("deleted")}
			require.NoError(t, s.PutAndReplace(t.Context(), letter(nil), inbox.Quota{}, []*inbox.Entry{replacement}).Err)
			require.NoError(t, s.db.State().Put(t.Context(), "b", fmt.Sprint(seq), replacement.Data))
		}
	}
	found := make(map[string]bool)
	for _, m := range regexp.MustCompile(`<secret \d+>`).FindAll(contents(t, dir), -1) {
		found[string(m)] = true
	}
	for i, index := range order {
		assert.Equal(t, i >= len(removed), found[string(mark(uint64(index+1)))], "whether entry %d is in the files", index+1)
	}
}

func TestFullStore(t *testing.T) {
	dir, limits := t.TempDir(), &Options{MaxBytes: 2 * entryCost(5000), MaxStateBytes: 10_000}
	db := open(t, dir, limits)
	s, data := store{db}, make([]byte, 5000)
	first := letter(data)
	first.ID = inbox.ID{1}
	require.NoError(t, putAndWait(s, first, inbox.Quota{}).Err)
	require.NoError(t, putAndWait(s, letter(data), inbox.Quota{}).Err)
	require.ErrorIs(t, putAndWait(s, letter(nil), inbox.Quota{}).Err, inbox.ErrStorageFull)
	require.True(t, putAndWait(s, first, inbox.Quota{}).Repeat)

	// It accepts what makes room for itself, and a refusal drops nothing.
	dropping := inbox.Quota{Messages: 2, DropOldest: true}
	require.ErrorIs(t, putAndWait(s, letter(make([]byte, 5001)), dropping).Err, inbox.ErrStorageFull)
	last := putAndWait(s, letter(data), dropping)
	require.Len(t, last.Dropped, 1)
	require.Equal(t, first.ID, last.Dropped[0].ID)
	deletion := []*inbox.Entry{{Seq: last.Seq, Flags: 1}}
	require.NoError(t, s.PutAndReplace(t.Context(), letter(make([]byte, 5000-entryOverhead)), inbox.Quota{}, deletion).Err)

	require.NoError(t, db.State().Put(t.Context(), "b", "1", data))
	require.ErrorIs(t, db.State().Put(t.Context(), "b", "2", data), inbox.ErrStorageFull)
	require.NoError(t, db.State().Put(t.Context(), "b", "1", data))

	require.NoError(t, db.Close())
	db = open(t, dir, limits)
	used, _ := store{db}.Fill(0)
	require.Equal(t, 1.0, used)
	used, _ = state{db}.Fill(0)
	require.InDelta(t, 0.6, used, 0.05)
	require.NoError(t, db.State().Delete(t.Context(), "b", "1"))
	require.NoError(t, db.State().Put(t.Context(), "b", "2", data))
}

func TestFullDisk(t *testing.T) {
	db := open(t, t.TempDir(), nil)
	s := db.Inbox()
	require.NoError(t, putAndWait(s, letter([]byte("kept")), inbox.Quota{}).Err)
	run(t, db, "PRAGMA max_page_count = 1") // the file cannot grow
	result := putAndWait(s, letter(make([]byte, 1<<20)), inbox.Quota{Messages: 1, DropOldest: true})
	require.ErrorIs(t, result.Err, inbox.ErrStorageFull)
	require.Empty(t, result.Dropped)
	_, size, err := s.Count(t.Context(), bob)
	require.NoError(t, err)
	require.EqualValues(t, len("kept"), size)

	run(t, db, "PRAGMA max_page_count = 10000")
	require.NoError(t, putAndWait(s, letter(make([]byte, 1<<20)), inbox.Quota{}).Err)
}

func TestStalledDisk(t *testing.T) {
	db := openUnsynced(t, t.TempDir())
	s := db.Inbox()
	db.turn <- struct{}{} // as if a commit did not end
	resume := sync.OnceFunc(func() { <-db.turn })
	defer resume()

	const n = (putLimit+batchBytes)>>20 + 1
	answers := make(chan error, n)
	for range n {
		s.Put(t.Context(), letter(make([]byte, 1<<20)), inbox.Quota{}, func(r inbox.Result) { answers <- r.Err })
	}
	refused := len(answers)
	require.NotZero(t, refused, "the queue has no bound")
	for range refused {
		require.ErrorIs(t, <-answers, inbox.ErrStorageFull)
	}

	// Others can stop waiting, and there is still room in the queue for a deletion.
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_, _, err := s.Count(ended, bob)
	require.ErrorIs(t, err, context.Canceled)
	_, err = s.Delete(ended, bob, 1)
	require.ErrorIs(t, err, context.Canceled)

	resume()
	require.NoError(t, db.Close())
	require.Len(t, answers, n-refused)
	for range n - refused {
		require.NoError(t, <-answers)
	}
}

func TestOpenRefuses(t *testing.T) {
	for reason, prepare := range map[string]func(*testing.T, *DB){
		"it has version 2":    func(t *testing.T, db *DB) { run(t, db, "PRAGMA user_version = 2") },
		"another application": func(t *testing.T, db *DB) { run(t, db, "PRAGMA application_id = 0") },
	} {
		t.Run(reason, func(t *testing.T) {
			dir := t.TempDir()
			db := open(t, dir, nil)
			prepare(t, db)
			require.NoError(t, db.Close())
			before := contents(t, dir)
			_, err := Open(dir, nil)
			require.ErrorContains(t, err, reason)
			require.True(t, bytes.Equal(before, contents(t, dir)), "the files have changed")
		})
	}
	t.Run("in use", func(t *testing.T) {
		dir := t.TempDir()
		for range 2 { // a new database, and an existing one
			db := open(t, dir, nil)
			_, err := Open(dir, nil)
			require.ErrorContains(t, err, "another program has the database open")
			require.NoError(t, db.Close())
		}
	})
	t.Run("no database", func(t *testing.T) {
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, "sotto.db"), bytes.Repeat([]byte("text"), 1000), 0o600))
		_, err := Open(dir, nil)
		require.ErrorContains(t, err, "not a database")
	})
	t.Run("negative limit", func(t *testing.T) {
		_, err := Open(t.TempDir(), &Options{MaxBytes: -1})
		require.ErrorContains(t, err, "must not be negative")
	})
}
