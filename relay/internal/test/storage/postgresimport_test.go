package storage

import (
	"context"
	"errors"
	"io/fs"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/test/compat"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
)

var ann, ben = inbox.Address{Realm: 1, Name: "ann"}, inbox.Address{Realm: 1, Name: "ben"}

// A database is a postgres.DB that is closed with the test.
type database struct {
	*postgres.DB
	url, schema string
}

func openDatabase(t testing.TB, url, schema string) database {
	t.Helper()
	db, err := postgres.Open(t.Context(), url, &postgres.Options{Schema: schema, Logger: quiet})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return database{db, url, schema}
}

func emptyDatabase(t testing.TB) database {
	return openDatabase(t, pgtest.Shared(t).URL(), pgtest.Schema())
}

// join makes db a node of its cluster, until the test ends.
func (db database) join(t testing.TB) {
	t.Helper()
	member, err := db.Join(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { member.Leave() })
}

// connect returns a connection for running SQL on the tables of db.
func (db database) connect(t testing.TB) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), db.url)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, conn.Close(context.Background())) })
	_, err = conn.Exec(t.Context(), "SET search_path TO "+pgx.Identifier{db.schema}.Sanitize())
	require.NoError(t, err)
	return conn
}

func putOne(s inbox.Store, e *inbox.Entry, q inbox.Quota) inbox.Result {
	result := make(chan inbox.Result, 1)
	s.Put(context.Background(), e, q, func(r inbox.Result) { result <- r })
	return <-result
}

func mustPut(t testing.TB, s inbox.Store, e *inbox.Entry) uint64 {
	t.Helper()
	r := putOne(s, e, inbox.Quota{})
	require.NoError(t, r.Err)
	return r.Seq
}

func entriesOf(t testing.TB, s inbox.Store, to inbox.Address) (all []*inbox.Entry) {
	t.Helper()
	for e, err := range s.Entries(t.Context(), to, 0) {
		assert.NoError(t, err)
		all = append(all, e)
	}
	return all
}

func itemsOf(t testing.TB, s inbox.State, bucket, from string) (all []inbox.Item) {
	t.Helper()
	for it, err := range s.Range(t.Context(), bucket, from) {
		require.NoError(t, err)
		all = append(all, it)
	}
	return all
}

// noise returns text that PostgreSQL cannot compress.
func noise(n int) string {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return string(b)
}

// filledDisk returns a store that is larger than one batch of an import.
func filledDisk(t *testing.T) *disk.DB {
	const batchBytes = 4 << 20
	from := openDisk(t, t.TempDir())
	expires := time.Now().Add(time.Hour)
	for i, size := range []int{0, 10, batchBytes, 3000, 1} {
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
	db, from := emptyDatabase(t), filledDisk(t)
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
	db = emptyDatabase(t)
	openDatabase(t, db.url, db.schema).join(t)
	_, _, err = db.Import(t.Context(), from)
	assert.ErrorContains(t, err, "it has nodes")
}

// interrupted is a Source that calls end after its last item.
type interrupted struct {
	postgres.Source
	end func() error
}

func (s interrupted) Export(ctx context.Context, entry func(*inbox.Entry, bool) error, item func(string, inbox.Item) error) error {
	return errors.Join(s.Source.Export(ctx, entry, item), s.end())
}

func TestInterruptedImportLeavesNothing(t *testing.T) {
	db, from := emptyDatabase(t), filledDisk(t)
	_, _, err := db.Import(t.Context(), interrupted{from, func() error { return fs.ErrPermission }})
	require.ErrorIs(t, err, fs.ErrPermission)
	ctx, cancel := context.WithCancel(t.Context())
	_, _, err = db.Import(ctx, interrupted{from, func() error { cancel(); return nil }})
	require.ErrorIs(t, err, context.Canceled)
	const countRows = `SELECT (SELECT count(*) FROM entries) + (SELECT count(*) FROM inboxes) + (SELECT count(*) FROM state)`
	var rows int
	require.NoError(t, db.connect(t).QueryRow(t.Context(), countRows).Scan(&rows))
	assert.Zero(t, rows)

	entries, _, err := db.Import(t.Context(), from)
	require.NoError(t, err)
	assert.Equal(t, 7, entries)
}

// postponed is a Source whose entries were stored later, and expire later, by the given time.
type postponed struct {
	*disk.DB
	by time.Duration
}

func (s postponed) Export(ctx context.Context, entry func(*inbox.Entry, bool) error, item func(string, inbox.Item) error) error {
	return s.DB.Export(ctx, func(e *inbox.Entry, counted bool) error {
		e.Stored = e.Stored.Add(s.by)
		if !e.Expires.IsZero() {
			e.Expires = e.Expires.Add(s.by)
		}
		return entry(e, counted)
	}, item)
}

func TestImportOfReleasedStore(t *testing.T) {
	t.Chdir("../../../../internal/test/compat")
	dir := compat.Unpack(t, compat.First)
	written := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	from := postponed{openDisk(t, dir+"/relay"), time.Since(written).Truncate(time.Second)}
	db := emptyDatabase(t)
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
