package postgres

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/test/compat"
)

func openDisk(t *testing.T, dir string) *disk.DB {
	db, err := disk.Open(dir, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// filledDisk returns a store that is larger than one batch of an import.
func filledDisk(t *testing.T) *disk.DB {
	from := openDisk(t, t.TempDir())
	expires := time.Now().Add(time.Hour)
	for i, size := range []int{0, 10, maxBatchBytes, 3000, 1} {
		e := &inbox.Entry{To: ann, From: ben, ID: inbox.ID{byte(i)}, Form: 1, Flags: 2, Data: []byte(noise(size)), Stored: time.Now(), Expires: expires}
		require.NoError(t, putOne(from.Inbox(), e, inbox.Quota{SenderTotal: 100 * (i % 2)}).Err)
	}
	mustPut(t, from.Inbox(), &inbox.Entry{To: inbox.Address{Realm: 6, Name: strings.Repeat("l", 32)}}) // is exported first
	mustPut(t, from.Inbox(), &inbox.Entry{To: inbox.Address{Name: noise(3000)}})
	for _, bucket := range []string{"", "b"} {
		require.NoError(t, from.State().Put(t.Context(), bucket, "", nil))
		require.NoError(t, from.State().Put(t.Context(), bucket, noise(3000), []byte(bucket)))
	}
	return from
}

func inUTC(entries []*inbox.Entry) []*inbox.Entry {
	for _, e := range entries {
		e.Stored, e.Expires = e.Stored.UTC(), e.Expires.UTC()
	}
	return entries
}

func TestImport(t *testing.T) {
	db, from := openDB(t, Options{}), filledDisk(t)
	entries, items, err := db.Import(t.Context(), from)
	require.NoError(t, err)
	assert.Equal(t, []int{7, 4}, []int{entries, items})

	recipients, err := from.Recipients(t.Context())
	require.NoError(t, err)
	for _, r := range recipients {
		assert.True(t, assert.ObjectsAreEqual(inUTC(entriesOf(t, from.Inbox(), r.Address)), inUTC(entriesOf(t, db.Inbox(), r.Address))))
		messages, bytes, err := db.Inbox().Count(t.Context(), r.Address)
		require.NoError(t, err)
		assert.Equal(t, []int64{int64(r.Messages), r.Bytes}, []int64{int64(messages), bytes})
	}
	for _, bucket := range []string{"", "b"} {
		assert.Equal(t, itemsOf(t, from.State(), bucket, ""), itemsOf(t, db.State(), bucket, ""))
	}
	assert.Greater(t, putOne(db.Inbox(), &inbox.Entry{To: ann}, inbox.Quota{}).Seq, uint64(entries))
	assert.True(t, putOne(db.Inbox(), &inbox.Entry{To: ann, From: ben, ID: inbox.ID{1}}, inbox.Quota{}).Repeat)
	assert.Equal(t, inbox.ErrSenderQuota, putOne(db.Inbox(), &inbox.Entry{From: ben}, inbox.Quota{SenderTotal: 2}).Err)
	assert.NoError(t, putOne(db.Inbox(), &inbox.Entry{From: ben}, inbox.Quota{SenderTotal: 3}).Err)

	_, _, err = db.Import(t.Context(), from)
	assert.ErrorContains(t, err, "not empty")
	db = openDB(t, Options{})
	installNode(t, openDB(t, db.o))
	_, _, err = db.Import(t.Context(), from)
	assert.ErrorContains(t, err, "it has nodes")
}

// interrupted is a Source that calls end after its last item.
type interrupted struct {
	Source
	end func() error
}

func (s interrupted) Export(ctx context.Context, entry func(*inbox.Entry, bool) error, item func(string, inbox.Item) error) error {
	return errors.Join(s.Source.Export(ctx, entry, item), s.end())
}

func TestInterruptedImportLeavesNothing(t *testing.T) {
	db, from := openDB(t, Options{}), filledDisk(t)
	_, _, err := db.Import(t.Context(), interrupted{from, func() error { return fs.ErrPermission }})
	require.ErrorIs(t, err, fs.ErrPermission)
	ctx, cancel := context.WithCancel(t.Context())
	_, _, err = db.Import(ctx, interrupted{from, func() error { cancel(); return nil }})
	require.ErrorIs(t, err, context.Canceled)
	assert.Zero(t, selectInt(t, db, `SELECT (SELECT count(*) FROM entries) + (SELECT count(*) FROM inboxes) + (SELECT count(*) FROM state)`))

	entries, _, err := db.Import(t.Context(), from)
	require.NoError(t, err)
	assert.Equal(t, 7, entries)
}

func TestImportOfReleasedStore(t *testing.T) {
	t.Chdir("../../internal/test/compat")
	dir := compat.Unpack(t, compat.First)
	written := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	from, db := openDisk(t, dir+"/relay"), openDB(t, Options{now: func() time.Time { return written }})
	ctx := t.Context()

	entries, items, err := db.Import(ctx, from)
	require.NoError(t, err)
	check, err := from.Check(ctx)
	require.NoError(t, err)
	require.Positive(t, min(check.Messages, check.Values))
	assert.Equal(t, []int{check.Messages, check.Values}, []int{entries, items})

	inboxes := make(map[inbox.Address][]*inbox.Entry)
	require.NoError(t, from.Export(ctx, func(e *inbox.Entry, _ bool) error {
		inboxes[e.To] = append(inboxes[e.To], e)
		return nil
	}, func(bucket string, it inbox.Item) error {
		want, _, _ := from.State().Get(ctx, bucket, it.Key)
		got, ok, err := db.State().Get(ctx, bucket, it.Key)
		assert.True(t, ok)
		assert.Equal(t, want, got)
		return err
	}))
	for to, want := range inboxes {
		assert.Equal(t, inUTC(want), inUTC(entriesOf(t, db.Inbox(), to)))
	}
	_, bytes, err := db.Inbox().Totals(ctx)
	require.NoError(t, err)
	assert.Equal(t, check.Bytes, bytes)
}
