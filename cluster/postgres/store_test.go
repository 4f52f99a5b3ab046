package postgres

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
)

var ann, ben = inbox.Address{Realm: 1, Name: "ann"}, inbox.Address{Realm: 1, Name: "ben"}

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

// selectInt runs a statement that returns one number.
func selectInt(t testing.TB, db *DB, sql string, args ...any) (n int64) {
	t.Helper()
	require.NoError(t, db.session().use(func(ctx context.Context, conn *pgx.Conn) error {
		return conn.QueryRow(ctx, sql, args...).Scan(&n)
	}))
	return n
}

func execSQL(t testing.TB, db *DB, sql string, args ...any) {
	t.Helper()
	require.NoError(t, db.session().use(func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, sql, args...)
		return err
	}))
}

// installNode makes db act as a node, without the bus and the lease of a real member.
func installNode(t testing.TB, db *DB) cluster.NodeID {
	s, err := db.newSession(cluster.NodeID(selectInt(t, db, `
		WITH next AS (UPDATE bus SET last_node = last_node + 1 RETURNING last_node)
		INSERT INTO nodes (id) SELECT last_node FROM next, set_config('sotto.protocol', '`+strconv.Itoa(protocol.Number)+`', true)
		RETURNING id`)))
	require.NoError(t, err)
	require.NoError(t, db.install(s))
	return s.node
}

// twoNodes opens two fenced DBs on one schema.
func twoNodes(t *testing.T, o Options) [2]*DB {
	o.Schema = pgtest.Schema()
	dbs := [2]*DB{openDB(t, o), openDB(t, o)}
	installNode(t, dbs[0])
	installNode(t, dbs[1])
	return dbs
}

func numbered(n int) inbox.Address { return inbox.Address{Name: fmt.Sprintf("%032d", n)} }

// timed calls step for 0 to n-1 on several goroutines.
func timed(workers, n int, step func(i int)) time.Duration {
	var next atomic.Int64
	var wg sync.WaitGroup
	start := time.Now()
	for range workers {
		wg.Go(func() {
			for i := int(next.Add(1)); i <= n; i = int(next.Add(1)) {
				step(i - 1)
			}
		})
	}
	wg.Wait()
	return time.Since(start)
}

// noise returns text that PostgreSQL cannot compress.
func noise(n int) string {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return string(b)
}

func TestLastQuotaSlotHasOneWinner(t *testing.T) {
	dbs := twoNodes(t, Options{})
	for k, q := range []inbox.Quota{{Messages: 1}, {Bytes: 3}, {PerSender: 1}, {SenderBytes: 3}, {SenderTotal: 1}, {}} {
		for round := range 15 {
			name := numbered(100*k + round)
			var stored atomic.Int64
			timed(2, 2, func(i int) {
				e := &inbox.Entry{To: name, From: name, Data: []byte("xx")}
				if q.SenderTotal > 0 {
					e.To.Realm = inbox.Realm(i)
				} else if q == (inbox.Quota{}) {
					e.ID = inbox.ID{1} // the loser is a repeat
				}
				if r := putOne(dbs[i].Inbox(), e, q); r.Err == nil && !r.Repeat {
					stored.Add(1)
				} else {
					assert.Contains(t, []error{nil, inbox.ErrInboxFull, inbox.ErrSenderQuota}, r.Err)
				}
			})
			require.EqualValues(t, 1, stored.Load(), "%+v", q)
		}
	}
}

func TestCursorSkipsNoEntry(t *testing.T) {
	dbs := twoNodes(t, Options{})
	const n = 600
	var finished atomic.Bool
	var writers sync.WaitGroup
	defer writers.Wait()
	writers.Go(func() {
		defer finished.Store(true)
		timed(16, n, func(i int) {
			assert.NoError(t, putOne(dbs[i%2].Inbox(), &inbox.Entry{To: ann, From: ben}, inbox.Quota{}).Err)
		})
	})
	seen, next := 0, uint64(0)
	for last := false; !last; {
		last = finished.Load()
		for e, err := range dbs[0].Inbox().Entries(t.Context(), ann, next) {
			require.NoError(t, err)
			seen, next = seen+1, e.Seq+1
		}
	}
	assert.Equal(t, n, seen)
}

// A deadlock would make the server abort a transaction, which fails its session.
func TestNodesDoNotDeadlock(t *testing.T) {
	rnd := testenv.Rand(t)
	clock := new(fakeClock)
	dbs := twoNodes(t, Options{now: clock.Now})
	ctx := t.Context()
	var held atomic.Int64
	timed(64, 2000, func(i int) {
		db, to := dbs[rnd.IntN(2)], numbered(rnd.IntN(8))
		s := db.Inbox()
		var err error
		switch i % 8 {
		default:
			e := &inbox.Entry{To: to, From: numbered(rnd.IntN(8)), Data: []byte("x"), Expires: clock.Now().Add(time.Hour)}
			r := putOne(s, e, inbox.Quota{Messages: 10, DropOldest: true, SenderTotal: 1000})
			if r.Err == nil {
				held.Add(int64(1 - len(r.Dropped) - len(r.Expired)))
			} else if r.Err != inbox.ErrExpired {
				err = r.Err
			}
		case 0:
			seqs := column(entriesOf(t, s, to), func(e *inbox.Entry) uint64 { return e.Seq })
			_, err = s.Lease(ctx, to, clock.Now().Add(time.Minute), seqs...)
			assert.NoError(t, err)
			var n int
			n, err = s.Delete(ctx, to, seqs[:len(seqs)/2]...)
			held.Add(int64(-n))
		case 1:
			clock.Advance(5 * time.Minute)
			var n int
			n, err = s.Purge(ctx, 100, nil)
			held.Add(int64(-n))
		case 2, 3:
			err = db.State().Put(ctx, "b", to.Name, nil)
		case 4:
			err = db.State().Delete(ctx, "b", to.Name)
		}
		assert.NoError(t, err)
	})
	messages, bytes, err := dbs[0].Inbox().Totals(ctx)
	require.NoError(t, err)
	assert.EqualValues(t, held.Load(), messages, "each removal is reported once")
	assert.Equal(t, held.Load(), bytes)
	assert.Equal(t, held.Load(), selectInt(t, dbs[0], `SELECT count(*) FROM entries`))

	clock.Advance(time.Hour)
	timed(2, 2, func(i int) {
		n, err := dbs[i].Inbox().Purge(ctx, 1000, nil)
		assert.NoError(t, err)
		held.Add(int64(-n))
	})
	assert.Zero(t, held.Load())
	assert.Zero(t, selectInt(t, dbs[0], `SELECT count(*) FROM inboxes`), "empty inboxes have no rows")
}

// The conformance suite checks quotas one put at a time. Within a batch, counts are carried along.
func TestBatchedPutsMatchMemory(t *testing.T) {
	db, memory := openDB(t, Options{}), inbox.NewMemory(nil)
	defer memory.Close()
	rnd := rand.New(rand.NewPCG(testenv.Seed(t), 2))
	type outcome struct {
		err     error
		repeat  bool
		dropped int
	}
	const n = 3000
	got, want := make([]outcome, n), make([]outcome, n)
	seqs, put := make([]uint64, n), make([]*inbox.Entry, n)
	var pending sync.WaitGroup
	for i := range n {
		e := &inbox.Entry{To: numbered(i/300*2 + rnd.IntN(2)), From: numbered(rnd.IntN(4)), ID: inbox.ID{byte(rnd.IntN(30))}, Data: make([]byte, rnd.IntN(10))}
		q := inbox.Quota{Messages: rnd.IntN(30), Bytes: rnd.Int64N(150), PerSender: rnd.IntN(8), SenderBytes: rnd.Int64N(40), DropOldest: rnd.IntN(4) == 0}
		if i >= n/2 { // many inboxes that slowly reach one quota, so that batches are stored partly as a whole
			e.To, q = numbered(100+rnd.IntN(150)), inbox.Quota{Messages: 9, Bytes: 45, PerSender: 6, SenderBytes: 30}
		}
		r := putOne(memory, e, q)
		want[i] = outcome{r.Err, r.Repeat, len(r.Dropped)}
		put[i] = e
		pending.Add(1)
		db.Inbox().Put(t.Context(), e, q, func(r inbox.Result) {
			got[i], seqs[i] = outcome{r.Err, r.Repeat, len(r.Dropped)}, r.Seq
			pending.Done()
		})
	}
	pending.Wait()
	for i := range n {
		require.Equal(t, want[i], got[i], "put %d", i)
	}
	for i := n - 200; i < n; i++ {
		if got[i] == (outcome{}) {
			put[i].Seq = seqs[i]
			require.Contains(t, entriesOf(t, db.Inbox(), put[i].To), put[i])
		}
	}
}

func TestLeasesAreSharedAndEndWithTheirNode(t *testing.T) {
	dbs := twoNodes(t, Options{})
	seq := mustPut(t, dbs[0].Inbox(), &inbox.Entry{To: ann})
	var winners []int
	var mu sync.Mutex
	timed(2, 2, func(i int) {
		leased, err := dbs[i].Inbox().Lease(t.Context(), ann, time.Now().Add(time.Hour), seq)
		assert.NoError(t, err)
		mu.Lock()
		defer mu.Unlock()
		if len(leased) > 0 {
			winners = append(winners, i)
		}
	})
	require.Len(t, winners, 1)
	holder, other := dbs[winners[0]], dbs[1-winners[0]]
	assert.Empty(t, entriesOf(t, other.Inbox(), ann))
	assert.Empty(t, entriesOf(t, openDB(t, other.o).Inbox(), ann), "opening the schema ends no lease")

	execSQL(t, other, `DELETE FROM nodes WHERE id = $1`, int64(holder.session().node))
	assert.Len(t, entriesOf(t, other.Inbox(), ann), 1)
}

func TestStoresAreFenced(t *testing.T) {
	admin := openDB(t, Options{})
	ctx := t.Context()
	seq := mustPut(t, admin.Inbox(), &inbox.Entry{To: ann})
	for name, write := range map[string]func(*DB) error{
		"put":    func(db *DB) error { return putOne(db.Inbox(), &inbox.Entry{To: ann}, inbox.Quota{}).Err },
		"delete": func(db *DB) error { _, err := db.Inbox().Delete(ctx, ann, seq); return err },
		"state":  func(db *DB) error { return db.State().Put(ctx, "b", "k", nil) },
	} {
		db := openDB(t, admin.o)
		execSQL(t, admin, `DELETE FROM nodes WHERE id = $1`, int64(installNode(t, db)))
		require.ErrorIs(t, write(db), cluster.ErrUnavailable, name)
		assert.ErrorIs(t, db.Err(), cluster.ErrUnavailable)
		_, _, err := db.State().Get(ctx, "b", "k")
		assert.ErrorIs(t, err, cluster.ErrUnavailable)
	}
	assert.Len(t, entriesOf(t, admin.Inbox(), ann), 1)
	assert.Empty(t, itemsOf(t, admin.State(), "b", ""))
}

func TestPostChoosesQuota(t *testing.T) {
	db := openDB(t, Options{})
	node := installNode(t, db)
	post := func() (r inbox.Result, rows []cluster.Row) {
		done := make(chan struct{})
		db.post(db.session(), &inbox.Entry{To: ann}, inbox.Quota{Messages: 1}, inbox.Quota{Messages: 2}, func(res inbox.Result, read []cluster.Row) {
			r, rows = res, read
			close(done)
		})
		<-done
		return r, rows
	}
	addRow := func(id int, passive bool) {
		execSQL(t, db, `INSERT INTO set_rows (kind, name, node, id, position, passive, value) VALUES (0, $1, $2, $3, (SELECT count(*) FROM set_rows), $4, 'v')`, addressKey(ann), int64(node), id, passive)
	}
	r, rows := post()
	assert.NoError(t, r.Err)
	assert.Empty(t, rows)
	addRow(9, true)
	r, _ = post()
	assert.Equal(t, inbox.ErrInboxFull, r.Err)
	addRow(3, false)
	r, rows = post()
	assert.NoError(t, r.Err)
	assert.Equal(t, []cluster.Row{{Node: node, ID: 9, Passive: true, Value: []byte("v")}, {Node: node, ID: 3, Value: []byte("v")}}, rows)
}

func TestLongNames(t *testing.T) {
	db := openDB(t, Options{})
	long := noise(10_000)
	names := []string{long[:maxPlainName], long[:maxPlainName+1], long[:maxHead], long[:maxHead+1], long}
	for i := range firstPageRows + 10 { // so that a page ends among keys with one head
		names = append(names, fmt.Sprintf("%s%03d", long, i))
	}
	for _, name := range names[:7] {
		a := inbox.Address{Realm: 3, Name: name}
		want := &inbox.Entry{To: a, From: a, ID: inbox.ID{1}, Data: []byte("x")}
		r := putOne(db.Inbox(), want, inbox.Quota{SenderTotal: 1})
		require.NoError(t, r.Err)
		want.Seq = r.Seq
		require.Equal(t, []*inbox.Entry{want}, entriesOf(t, db.Inbox(), a))
		require.NoError(t, db.State().Put(t.Context(), name, "k", []byte(name)))
	}
	recipients, err := db.Recipients(t.Context())
	require.NoError(t, err)
	assert.True(t, slices.Equal(names[:7], column(recipients, func(r inbox.Recipient) string { return r.Address.Name })))
	for _, name := range names[:7] {
		value, _, err := db.State().Get(t.Context(), name, "k")
		require.NoError(t, err)
		assert.True(t, name == string(value))
	}

	timed(16, len(names), func(i int) { assert.NoError(t, db.State().Put(t.Context(), "b", names[i], nil)) })
	for _, i := range []int{0, 3, 20} {
		keys := column(itemsOf(t, db.State(), "b", names[i]), func(it inbox.Item) string { return it.Key })
		assert.True(t, slices.Equal(names[i:], keys), "from key %d", i)
	}
}

func TestPagesAreBoundedByBytes(t *testing.T) {
	db := openDB(t, Options{})
	const recipients, each, size = 24, 3, 200 << 10
	data := make([]byte, size)
	var pages []*page
	for i := range recipients {
		for range each {
			mustPut(t, db.Inbox(), &inbox.Entry{To: numbered(i), Data: data})
		}
		pages = append(pages, &page{inbox: addressKey(numbered(i)), maxRows: maxPageRows, maxBytes: 2 * size})
	}
	require.NoError(t, db.runPages(db.session(), pages))
	total := 0
	for _, p := range pages {
		assert.True(t, p.more)
		assert.Less(t, len(p.entries), each)
		total += len(p.entries) * size
	}
	assert.InDelta(t, maxReadBytes, total, size)
	timed(recipients, recipients, func(i int) { assert.Len(t, entriesOf(t, db.Inbox(), numbered(i)), each) })

	short := &page{inbox: addressKey(ann), maxRows: firstPageRows}
	mustPut(t, db.Inbox(), &inbox.Entry{To: ann})
	require.NoError(t, db.runPages(db.session(), []*page{short}))
	assert.False(t, short.more, "a short page is the last")

	for i := range 5 {
		require.NoError(t, db.State().Put(t.Context(), "b", fmt.Sprint(i), data))
	}
	assert.Len(t, itemsOf(t, db.State(), "b", ""), 5)
}

func TestMaxBytes(t *testing.T) {
	t.Parallel()
	db := openDB(t, Options{MaxBytes: 8000})
	other := openDB(t, db.o)
	ctx, large := t.Context(), &inbox.Entry{To: ann, ID: inbox.ID{1}, Data: make([]byte, 8000)}
	seq := mustPut(t, db.Inbox(), large)
	assert.True(t, db.Full())
	used, added := db.Inbox().(inbox.Gauge).Fill(4000)
	assert.InDeltaSlice(t, []float64{1, 0.5}, []float64{used, added}, 0.1)
	assert.Equal(t, inbox.ErrStorageFull, putOne(db.Inbox(), &inbox.Entry{To: ben}, inbox.Quota{}).Err)
	assert.True(t, putOne(db.Inbox(), large, inbox.Quota{}).Repeat)

	require.NoError(t, db.State().Put(ctx, "b", "k", make([]byte, 2000)))
	assert.Equal(t, inbox.ErrStorageFull, db.State().Put(ctx, "b", "new", nil))
	assert.Equal(t, inbox.ErrStorageFull, db.State().Put(ctx, "b", "k", make([]byte, 2001)))
	assert.NoError(t, db.State().Put(ctx, "b", "k", make([]byte, 2000)), "a value that does not grow")
	b := db.session().newWrite()
	queueWrites(b, []cluster.Write{{Bucket: "b", Key: "exempt"}})
	require.NoError(t, db.session().send(b))
	assert.Len(t, itemsOf(t, db.State(), "b", ""), 2)
	assert.True(t, openDB(t, db.o).Full(), "counted at Open")

	_, err := other.Inbox().Delete(ctx, ann, seq)
	require.NoError(t, err)
	require.NoError(t, other.State().Delete(ctx, "b", "k"))
	require.Eventually(t, func() bool { return !db.Full() && db.State().Put(ctx, "b", "new", nil) == nil }, 30*time.Second, 20*time.Millisecond)
	mustPut(t, db.Inbox(), &inbox.Entry{To: ben})
}

func TestCloseWaitsForPuts(t *testing.T) {
	db := openDB(t, Options{})
	var stored atomic.Int64
	for i := range 500 {
		db.Inbox().Put(t.Context(), &inbox.Entry{To: numbered(i)}, inbox.Quota{}, func(r inbox.Result) {
			if r.Err == nil {
				stored.Add(1)
			}
		})
	}
	require.NoError(t, db.Close())
	assert.EqualValues(t, 500, stored.Load())
	assert.Equal(t, inbox.ErrClosed, db.Err())
}

func TestAdministration(t *testing.T) {
	db := openDB(t, Options{})
	ctx, stored := t.Context(), time.Unix(1_700_000_000, 5)
	timed(256, adminPage+1, func(i int) { assert.NoError(t, putOne(db.Inbox(), &inbox.Entry{To: numbered(i)}, inbox.Quota{}).Err) })
	first := mustPut(t, db.Inbox(), &inbox.Entry{To: ann, From: ben, Data: []byte("abc"), Stored: stored})
	second := mustPut(t, db.Inbox(), &inbox.Entry{To: ann, From: ann, Data: []byte("d")})

	recipients, err := db.Recipients(ctx)
	require.NoError(t, err)
	require.Len(t, recipients, adminPage+2)
	assert.Equal(t, inbox.Recipient{Address: ann, Messages: 2, Bytes: 4, Oldest: stored}, recipients[adminPage+1])
	messages, err := db.Messages(ctx, ann)
	require.NoError(t, err)
	assert.Equal(t, []inbox.Message{{Seq: first, From: ben, Bytes: 3, Stored: stored}, {Seq: second, From: ann, Bytes: 1}}, messages)
	removed, err := db.Remove(ctx, ann)
	require.NoError(t, err)
	assert.Equal(t, 2, removed)
	assert.Empty(t, entriesOf(t, db.Inbox(), ann))
}

// useOneConnection takes the other connections, so that everything runs on one, whose statistics can be flushed.
func useOneConnection(t *testing.T, db *DB) {
	for range poolSize - 1 {
		conn, err := db.session().pool.Acquire(context.WithValue(t.Context(), mayDial{}, true))
		require.NoError(t, err)
		t.Cleanup(conn.Release)
	}
}

// A connection keeps the plans that it made while the tables were empty. They must not scan.
func TestPlansDoNotScan(t *testing.T) {
	for _, prepare := range []string{"SELECT", "VACUUM ANALYZE inboxes, entries, state"} {
		db := openDB(t, Options{})
		execSQL(t, db, prepare)
		useOneConnection(t, db)
		ctx, s := t.Context(), db.Inbox()
		rowsRead := func() int64 {
			execSQL(t, db, `SELECT pg_stat_force_next_flush()`)
			return selectInt(t, db, `SELECT (SELECT sum(seq_tup_read) FROM pg_stat_user_tables WHERE schemaname = $1) +
				(SELECT sum(idx_tup_read) FROM pg_stat_user_indexes WHERE schemaname = $1)`, db.o.Schema)
		}
		useEverything := func() {
			batch := make([]*put, minSimpleBatch)
			for i := range batch {
				e := &inbox.Entry{To: ann, From: ann}
				binary.BigEndian.PutUint64(e.ID[:], rand.Uint64())
				batch[i] = &put{entryRow: newEntryRow(e), lock: db.inboxLock(ann)}
			}
			require.NoError(t, db.runPuts(db.session(), batch))
			e := &inbox.Entry{To: ann, From: ben, ID: inbox.ID{15: 1}, Expires: time.Now().Add(time.Hour)}
			r := putOne(s, e, inbox.Quota{PerSender: 1, SenderTotal: 5})
			require.NoError(t, r.Err)
			require.True(t, putOne(s, e, inbox.Quota{}).Repeat)
			require.Equal(t, inbox.ErrSenderQuota, putOne(s, &inbox.Entry{To: ann, From: ben}, inbox.Quota{PerSender: 1}).Err)
			for _, err := range s.Entries(ctx, ann, r.Seq) {
				require.NoError(t, err)
			}
			n, _, err := s.Count(ctx, ann)
			require.NoError(t, err)
			_, err = s.Lease(ctx, ann, time.Time{}, r.Seq)
			require.NoError(t, err)
			require.NoError(t, s.Release(ctx, ann, r.Seq))
			_, err = s.Purge(ctx, 10, nil)
			require.NoError(t, err)
			require.Len(t, putOne(s, &inbox.Entry{To: ann}, inbox.Quota{Messages: n, DropOldest: true}).Dropped, 1)
			_, err = s.Delete(ctx, ann, r.Seq)
			require.NoError(t, err)
			require.NoError(t, db.State().Put(ctx, "b", "k", nil))
			_, _, err = db.State().Get(ctx, "b", "k")
			require.NoError(t, err)
			require.Len(t, itemsOf(t, db.State(), "b", "k"), 1)
			require.NoError(t, db.State().Delete(ctx, "b", "k"))
		}
		useEverything()
		const n = 500
		timed(128, n, func(i int) {
			e := &inbox.Entry{To: ann, From: ann, Expires: time.Now().Add(time.Hour)}
			binary.BigEndian.PutUint64(e.ID[:], uint64(i))
			assert.NoError(t, putOne(s, e, inbox.Quota{}).Err)
			assert.NoError(t, putOne(s, &inbox.Entry{To: numbered(i), From: numbered(i)}, inbox.Quota{SenderTotal: 1}).Err)
			assert.NoError(t, db.State().Put(ctx, "b", fmt.Sprint(i), nil))
		})
		before := rowsRead()
		useEverything()
		assert.Less(t, rowsRead()-before, int64(n/2), prepare)
	}
}

func TestAloneReconnectsAfterCrash(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	server := pgtest.New(t, nil)
	db := openURL(t, server.URL(), Options{})
	mustPut(t, db.Inbox(), &inbox.Entry{To: ann})
	server.Crash(t)
	err := putOne(db.Inbox(), &inbox.Entry{To: ann}, inbox.Quota{}).Err
	require.Error(t, err)
	assert.NotErrorIs(t, err, cluster.ErrUnavailable)
	assert.False(t, strings.Contains(err.Error(), pgtest.Password))
	assert.Error(t, db.Err())
	server.Start(t)
	require.Eventually(t, func() bool { return db.Err() == nil }, 30*time.Second, 20*time.Millisecond, "without any call")
	mustPut(t, db.Inbox(), &inbox.Entry{To: ann})
	assert.Len(t, entriesOf(t, db.Inbox(), ann), 2)
}

func FuzzParseEntry(f *testing.F) {
	f.Add(addressKey(ann), appendHeader(nil, &inbox.Entry{To: ann, From: ben, Stored: time.Unix(1, 2)}))
	f.Add([]byte{1}, appendHeader(nil, &inbox.Entry{To: inbox.Address{Name: noise(100)}}))
	f.Add([]byte{}, []byte{})
	f.Fuzz(func(t *testing.T, key, header []byte) {
		e, err := parseEntry(key, 1, header)
		if err != nil {
			return
		}
		again, err := parseEntry(addressKey(e.To), 1, appendHeader(nil, e))
		require.NoError(t, err)
		require.Equal(t, e, again)
	})
}
