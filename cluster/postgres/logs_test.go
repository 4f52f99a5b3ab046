package postgres

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
)

// A testLog is an inbox that is used like a log. Its entries last for an hour.
type testLog struct {
	*testing.T
	db       *DB
	appended uint64
}

func newTestLog(t *testing.T, o Options) *testLog {
	l := &testLog{T: t, db: openDB(t, o)}
	useOneConnection(t, l.db)
	return l
}

func (l *testLog) entry(size int) *inbox.Entry {
	l.appended++
	e := &inbox.Entry{To: ann, From: ben, Data: make([]byte, size), Expires: l.db.o.now().Add(time.Hour)}
	binary.BigEndian.PutUint64(e.ID[:], l.appended)
	return e
}

// fill appends entries in batches.
func (l *testLog) fill(n, size int, q inbox.Quota) {
	results := make(chan inbox.Result, n)
	for range n {
		l.db.Inbox().Put(l.Context(), l.entry(size), q, func(r inbox.Result) { results <- r })
	}
	for range n {
		require.NoError(l, (<-results).Err)
	}
}

// holdSnapshot does what pg_dump does, until release is called or the test ends.
func holdSnapshot(t *testing.T, schema string) (release func()) {
	conn, err := pgx.Connect(t.Context(), pgtest.Shared(t).URL())
	require.NoError(t, err)
	release = func() { _ = conn.Close(t.Context()) }
	t.Cleanup(release)
	_, err = conn.Exec(t.Context(), "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM "+schema+".inboxes")
	require.NoError(t, err)
	return release
}

const (
	buffersRead = `SELECT sum(heap_blks_read + heap_blks_hit + idx_blks_read + idx_blks_hit) FROM pg_statio_user_tables WHERE schemaname = $1`
	rowsFetched = `SELECT idx_tup_fetch FROM pg_stat_user_tables WHERE schemaname = $1 AND relname = 'entries'`
)

// cost returns by how much f raises a statistic.
func (l *testLog) cost(statistic string, f func()) int64 {
	read := func() int64 {
		execSQL(l, l.db, `SELECT pg_stat_force_next_flush()`)
		return selectInt(l, l.db, statistic, l.db.o.Schema)
	}
	before := read()
	f()
	return read() - before
}

func TestWorkDoesNotGrowDuringBackup(t *testing.T) {
	testenv.Long(t)
	for _, length := range []int{20, 1500} {
		t.Run(fmt.Sprint(length, " entries"), func(t *testing.T) {
			clock := new(fakeClock)
			l := newTestLog(t, Options{now: clock.Now})
			ctx, s, q := t.Context(), l.db.Inbox(), inbox.Quota{Messages: length, DropOldest: true}
			holdSnapshot(t, l.db.o.Schema)
			l.fill(length+5000, 200, q)
			for range 2000 { // each leaves a version of the inbox's row
				execSQL(t, l.db, `UPDATE inboxes SET bytes = bytes WHERE ctid = (SELECT ctid FROM inboxes ORDER BY key DESC LIMIT 1)`)
			}
			// Now some of the dropped entries have expired, and none of the others.
			clock.Advance(40 * time.Minute)
			l.fill(length, 200, q)
			clock.Advance(40 * time.Minute)

			var oldest uint64
			for _, step := range []struct {
				name string
				run  func()
			}{
				{"purge", func() {
					n, err := s.Purge(ctx, 100, nil)
					require.NoError(t, err)
					require.Zero(t, n)
				}},
				{"count", func() {
					n, _, err := s.Count(ctx, ann)
					require.NoError(t, err)
					require.Equal(t, length, n)
				}},
				{"append", func() { require.Len(t, putOne(s, l.entry(200), q).Dropped, 1) }},
				{"read the oldest", func() {
					for e, err := range s.Entries(ctx, ann, 0) {
						require.NoError(t, err)
						oldest = e.Seq
						break
					}
				}},
				{"delete", func() {
					n, err := s.Delete(ctx, ann, oldest)
					require.NoError(t, err)
					require.Equal(t, 1, n)
					oldest++
				}},
			} {
				step.run() // the first call may have to catch up
				const repeats = 5
				buffers := l.cost(buffersRead, func() {
					for range repeats {
						step.run()
					}
				}) / repeats
				t.Log(step.name, buffers)
				assert.Less(t, buffers, int64(30), step.name)
			}
		})
	}
}

func TestLongInboxCountsWithoutExpiredEntries(t *testing.T) {
	clock := new(fakeClock)
	l := newTestLog(t, Options{now: clock.Now})
	s := l.db.Inbox()
	l.fill(3, 10, inbox.Quota{})
	mustPut(t, s, &inbox.Entry{To: ben, Expires: clock.Now().Add(time.Hour)})
	clock.Advance(30 * time.Minute)
	l.fill(1100, 1, inbox.Quota{})
	clock.Advance(45 * time.Minute)
	check := func(want int) {
		n, size, err := s.Count(t.Context(), ann)
		require.NoError(t, err)
		assert.Equal(t, []int{want, want}, []int{n, int(size)})
	}
	check(1100)
	r := putOne(s, l.entry(1), inbox.Quota{Messages: 1101})
	require.NoError(t, r.Err)
	assert.Len(t, r.Expired, 3)
	check(1101)
	clock.Advance(30 * time.Minute)
	check(1)
}

func TestPageFetchesEachRowOnce(t *testing.T) {
	for size, n := range map[int]int{200: 3000, 2000: 500, 20_000: 60, 100_000: 10} {
		l := newTestLog(t, Options{})
		l.fill(n, size, inbox.Quota{})
		const maxBytes = 128 << 10
		var read, pages int
		rows := l.cost(rowsFetched, func() {
			for after, more := uint64(0), true; more; pages++ {
				anchor, entries, again, err := store{l.db}.Page(t.Context(), ann, after, maxBytes)
				require.NoError(t, err)
				if after > 0 {
					require.Equal(t, uint64(read), binary.BigEndian.Uint64(anchor.ID[:]))
					require.Nil(t, anchor.Data)
				}
				require.Len(t, entries, min(n-read, maxBytes/size))
				for _, e := range entries {
					read++
					require.Equal(t, uint64(read), binary.BigEndian.Uint64(e.ID[:]))
					require.Len(t, e.Data, size)
				}
				after, more = entries[len(entries)-1].Seq, again
			}
		})
		assert.Equal(t, n, read)
		assert.LessOrEqual(t, rows, int64(n+3*pages), "entries of %d bytes; a page also looks at its neighbours, without their data", size)
	}
}

func TestPageReportsMissingAnchor(t *testing.T) {
	l := newTestLog(t, Options{})
	s := store{l.db}
	first, second := mustPut(t, s, l.entry(1)), mustPut(t, s, l.entry(500))
	_, err := s.Delete(t.Context(), ann, first)
	require.NoError(t, err)
	anchor, entries, more, err := s.Page(t.Context(), ann, first, 100)
	require.NoError(t, err)
	assert.Nil(t, anchor)
	require.Len(t, entries, 1)
	assert.Equal(t, second, entries[0].Seq)
	assert.False(t, more)
}

func TestUpgradeOfSchema(t *testing.T) {
	server := pgtest.Shared(t)
	dump, err := os.ReadFile("testdata/v1.sql")
	require.NoError(t, err)
	restore := func() string {
		schema := pgtest.Schema()
		server.SQL(t, strings.ReplaceAll(string(dump), "sotto_v1", schema))
		return schema
	}
	// open checks that a node works, and returns its warnings.
	open := func(url, schema string) (*DB, string) {
		var log bytes.Buffer
		db := openURL(t, url, Options{Schema: schema, Logger: slog.New(slog.NewTextHandler(&log, nil)), now: new(fakeClock).Now})
		assert.Equal(t, v1Entries[:2], entriesOf(t, db.Inbox(), ann))
		for range 3 {
			require.NoError(t, putOne(db.Inbox(), &inbox.Entry{To: ben}, inbox.Quota{Messages: 2, DropOldest: true}).Err)
		}
		n, _, err := db.Inbox().Count(t.Context(), ben)
		require.NoError(t, err)
		assert.Equal(t, 2, n)
		page, _, err := store{db}.PageBefore(t.Context(), ben, 1<<60, 5, 100)
		require.NoError(t, err)
		assert.Equal(t, entriesOf(t, db.Inbox(), ben), page)
		replacement := &inbox.Entry{Seq: page[1].Seq, Flags: 1, Data: []byte("-")}
		require.NoError(t, store{db}.PutAndReplace(t.Context(), &inbox.Entry{To: ben}, inbox.Quota{Messages: 2, DropOldest: true}, []*inbox.Entry{replacement}).Err)
		assert.Equal(t, replacement.Data, entriesOf(t, db.Inbox(), ben)[0].Data)
		recipients, err := db.Recipients(t.Context())
		require.NoError(t, err)
		assert.Len(t, recipients, 3)
		return db, log.String()
	}
	upgraded := func(schema string) {
		db, warnings := open(server.URL(), schema)
		assert.Empty(t, warnings)
		assert.Positive(t, selectInt(t, db, `SELECT max(first_seq) FROM inboxes`))
	}

	schema := restore()
	release := holdSnapshot(t, schema)
	waiting, warnings := open(server.URL(), schema)
	assert.Contains(t, warnings, "lock timeout")
	release()
	upgraded(schema)
	assert.Len(t, entriesOf(t, waiting.Inbox(), ben), 2)
	mustPut(t, waiting.Inbox(), &inbox.Entry{To: ben})

	schema, role := restore(), pgtest.Schema()
	sql := func(text string) { server.SQL(t, strings.NewReplacer("$S", schema, "$R", role).Replace(text)) }
	sql("CREATE ROLE $R LOGIN PASSWORD 'secret'; GRANT USAGE ON SCHEMA $S TO $R; GRANT ALL ON ALL TABLES IN SCHEMA $S TO $R")
	_, warnings = open(fmt.Sprintf("postgres://%s:secret@%s/postgres?sslmode=disable", role, server.Addr()), schema)
	assert.Contains(t, warnings, "must be owner")

	sql("SET client_min_messages = error; CREATE PUBLICATION $S FOR TABLE $S.inboxes")
	_, warnings = open(server.URL(), schema)
	assert.Contains(t, warnings, "a publication includes")
	sql("ALTER TABLE $S.inboxes ADD first_seq bigint NOT NULL DEFAULT 0")
	upgraded(schema)
}
