package logspace

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// A world is a Space with its stores, and the part of a relay that writes to them.
type world struct {
	*Space
	t     *testing.T
	store inbox.Store
	state inbox.State
}

func newWorld(t *testing.T, store inbox.Store, state inbox.State) *world {
	w := &world{t: t, store: store, state: state}
	w.restart()
	return w
}

func (w *world) restart() {
	w.Space = New(Config{
		Context: context.Background(), Inbox: w.store, Realm: 6, State: w.state, Log: slog.New(slog.DiscardHandler),
		LogEntries: 100_000, LogBytes: 64 << 20,
	})
}

func logID(kind logs.Kind, n int) (id logs.ID) {
	id[0], id[1], id[16] = byte(n), byte(n>>8), byte(kind)
	return id
}

// append stores an entry, or returns why room is short.
func (w *world) append(id logs.ID, source Source, size int) (short error) {
	put := func(verdict error) error {
		if short = verdict; short == nil {
			e := &inbox.Entry{To: w.address(id), Data: make([]byte, size), Expires: time.Now().Add(time.Hour)}
			w.store.Put(w.t.Context(), e, inbox.Quota{}, func(r inbox.Result) { require.NoError(w.t, r.Err) })
		}
		return nil
	}
	if w.Take(id, size) {
		_ = put(nil)
	} else {
		require.NoError(w.t, w.Admit(w.t.Context(), Write{Log: id, Entries: 1, Bytes: int64(size), Source: source}, put))
	}
	return short
}

// cost returns what the entries of a log take.
func (w *world) cost(id logs.ID) (sum int64) {
	for e, err := range w.store.Entries(w.t.Context(), w.address(id), 0) {
		require.NoError(w.t, err)
		sum += int64(len(e.Data) + 704)
	}
	return sum
}

func (w *world) erase(id logs.ID) {
	for e := range w.store.Entries(w.t.Context(), w.address(id), 0) {
		_, _ = w.store.Delete(w.t.Context(), e.To, e.Seq)
	}
	require.NoError(w.t, w.Release(w.t.Context(), id))
}

// Sources append to feeds and documents, which expire and are erased, while the relay restarts.
func TestRandomWriters(t *testing.T) {
	testenv.Medium(t)
	random := testenv.Rand(t)
	for range 8 {
		synctest.Test(t, func(t *testing.T) {
			r := rules{total: 2 << 20}
			w := newWorld(t, inbox.NewMemory(&inbox.MemoryOptions{MaxBytes: 2 * r.total}), inbox.NewMemoryState(nil))
			sources, logCount, shortages := 1+random.IntN(20), 1+random.IntN(30), 0
			for range 1500 {
				id := logID(logs.KindFeed+logs.Kind(random.IntN(2)), random.IntN(logCount))
				switch n := random.IntN(300); {
				case n == 0:
					w.erase(id)
				case n < 4:
					w.restart()
				case n < 10:
					time.Sleep(time.Minute)
					require.NoError(t, w.Sweep(t.Context()))
				default:
					if w.checkAppend(r, id, Source{byte(1 + random.IntN(sources))}, random.IntN(1<<random.IntN(18))) {
						shortages++
					}
				}
			}
			require.Positive(t, shortages)

			time.Sleep(time.Hour)
			require.NoError(t, w.Sweep(t.Context()))
			require.Empty(t, w.ledger.sources)
			for range w.state.Range(t.Context(), bucket, "") {
				t.Fatal("a record has outlived its log")
			}
		})
	}
}

// checkAppend appends an entry, checks the promises, and reports whether room was short.
func (w *world) checkAppend(r rules, id logs.ID, source Source, size int) bool {
	t := w.t
	require.NoError(t, w.ledger.loader.Load(t.Context()))
	oldRoom := w.ledger.get(id).Room()
	short := w.append(id, source, size)
	after := w.cost(id)
	room := w.ledger.get(id).Room()
	all, own := w.ledger.sums(source)

	require.LessOrEqual(t, after, room, "every entry is charged to somebody")
	require.Negative(t, w.ledger.get(id).index(Source{}))
	require.GreaterOrEqual(t, room, oldRoom)
	require.LessOrEqual(t, all.bytes, r.total)
	require.LessOrEqual(t, own.bytes, r.share()+r.reserve())
	if room > max(oldRoom, r.floor()) {
		require.LessOrEqual(t, own.bytes, r.share(), "only small logs use the reserve")
	}
	if short != nil {
		require.Greater(t, after+int64(size+704), room, "only what exceeds the room is refused")
	}
	return short != nil
}

type countingState struct {
	inbox.State
	puts int
	err  error
}

func (s *countingState) Put(ctx context.Context, bucket, key string, value []byte) error {
	if s.puts++; s.err != nil {
		return s.err
	}
	return s.State.Put(ctx, bucket, key, value)
}

func TestFewAppendsWriteARecord(t *testing.T) {
	state := &countingState{State: inbox.NewMemoryState(nil)}
	w := newWorld(t, inbox.NewMemory(&inbox.MemoryOptions{MaxBytes: 64 << 30}), state)
	for range 10_000 {
		w.append(logID(logs.KindFeed, 1), Source{}, 200)
	}
	require.Zero(t, state.puts, "a private relay needs no records")
	for range 10_000 {
		w.append(logID(logs.KindFeed, 2), Source{1}, 200)
	}
	require.InDelta(t, 30, state.puts, 10)
}

func TestLogsOfAnEarlierReleaseCountAgainstNobody(t *testing.T) {
	w, id := newWorld(t, inbox.NewMemory(&inbox.MemoryOptions{MaxBytes: 4 << 20}), inbox.NewMemoryState(nil)), logID(logs.KindFeed, 1)
	w.store.Put(t.Context(), &inbox.Entry{To: w.address(id), Data: make([]byte, 1<<20)}, inbox.Quota{}, func(inbox.Result) {})
	require.NoError(t, w.append(id, Source{1}, 100))
	_, own := w.ledger.sums(Source{1})
	require.Less(t, own.bytes, int64(4<<10))
}

func TestFullStateStopsOnlyGrowth(t *testing.T) {
	state := &countingState{State: inbox.NewMemoryState(nil)}
	w, id := newWorld(t, inbox.NewMemory(&inbox.MemoryOptions{MaxBytes: 4 << 20}), state), logID(logs.KindFeed, 1)
	w.append(id, Source{1}, 10_000)
	room := w.ledger.get(id).Room()
	state.err = inbox.ErrStorageFull
	require.ErrorIs(t, w.append(id, Source{1}, 10_000), ErrFull)
	require.Equal(t, room, w.ledger.get(id).Room())
}

// fewLogs is a store for 32 logs.
type fewLogs struct{ *inbox.Memory }

func (fewLogs) Logs() (n, limit int) { return 0, 32 }

func TestNumberOfLogsIsShared(t *testing.T) {
	w := newWorld(t, fewLogs{inbox.NewMemory(nil)}, nil)
	for n := range 32 {
		source := Source{byte(1 + n/2)}
		require.NoError(t, w.append(logID(logs.KindFeed, n), source, 1))
		if n%2 == 1 && n < 31 {
			require.ErrorIs(t, w.append(logID(logs.KindFeed, 99), source, 1), ErrSourceFull)
		}
	}
	require.ErrorIs(t, w.append(logID(logs.KindFeed, 99), Source{99}, 1), ErrFull)
	require.NoError(t, w.append(logID(logs.KindFeed, 0), Source{1}, 100_000), "existing logs still grow")
	u, err := w.Usage(t.Context(), Source{1})
	require.NoError(t, err)
	require.Equal(t, []logs.Fill{logs.Full, logs.Full}, []logs.Fill{u.All, u.Own})
}

func TestRecordOfManySourcesIsBounded(t *testing.T) {
	var r Record
	for n := range 200 {
		r = r.plus(Source{byte(n + 1)}, int64(n+1))
	}
	require.Len(t, r, maxParts)
	require.EqualValues(t, 200*201/2, r.Room())
	require.Contains(t, r, Part{Source{200}, 200})
	require.EqualValues(t, 1000, r.scaled(1000).Room())
}

func FuzzRecord(f *testing.F) {
	f.Add(Record{{Source{1}, 9}, {Source{}, 2}}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := decodeRecord(b); err == nil {
			require.True(t, slices.Equal(b, r.encode()))
			require.Equal(t, r.Room()/2, r.scaled(r.Room()/2).Room())
		}
	})
}
