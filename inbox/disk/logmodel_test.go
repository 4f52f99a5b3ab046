package disk

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// A twin does the same to a DB and to an inbox.Memory, and compares the results. The two number their
// entries differently, so an entry is known by its time of storage, which is unique.
type twin struct {
	*testing.T
	rnd    *rand.Rand
	db     *DB
	memory *inbox.Memory
	puts   []inbox.Address     // the recipient of each entry
	seqs   [2]map[int64]uint64 // in each store, by entry
}

func (w *twin) same(what string, do func(s inbox.Store, seqs map[int64]uint64) any) {
	w.Helper()
	require.Equal(w, do(w.memory, w.seqs[0]), do(w.db.Inbox(), w.seqs[1]), what)
}

// plain returns entries without what differs between the stores.
func plain(entries ...*inbox.Entry) (list []inbox.Entry) {
	for _, e := range entries {
		c := *e
		c.Seq, c.Stored, c.Expires, c.Data = 0, c.Stored.UTC(), c.Expires.UTC(), append([]byte(nil), c.Data...)
		list = append(list, c)
	}
	return list
}

func byAge(entries []*inbox.Entry) []*inbox.Entry {
	slices.SortFunc(entries, func(a, b *inbox.Entry) int { return cmp.Compare(a.Seq, b.Seq) })
	return entries
}

// maybe returns zero or, once in so many calls, a number from 1 to n.
func (w *twin) maybe(once, n int) int {
	if w.rnd.IntN(once) > 0 {
		return 0
	}
	return 1 + w.rnd.IntN(n)
}

// put puts several entries without waiting, so that they meet before they are written.
func (w *twin) put(to inbox.Address) {
	entries, quotas := make([]*inbox.Entry, 1+w.maybe(2, 8)), []inbox.Quota(nil)
	for i := range entries {
		w.puts = append(w.puts, to)
		n := len(w.puts)
		e := &inbox.Entry{
			To: to, From: []inbox.Address{alice, bob}[w.rnd.IntN(2)], ID: inbox.ID{byte(w.rnd.IntN(30))},
			Form: uint8(n), Flags: uint8(w.maybe(4, 255)), Stored: time.Unix(int64(n), 0),
			Data: fmt.Appendf(make([]byte, w.maybe(2, 20)+w.maybe(20, 2*partSize)), "%d", n),
		}
		if w.rnd.IntN(10) > 0 {
			e.Expires = time.Now().Add(time.Duration(w.rnd.IntN(60)-1) * time.Second)
		}
		entries[i] = e
		quotas = append(quotas, inbox.Quota{
			Messages: w.maybe(4, 40), Bytes: int64(w.maybe(8, 3*partSize)), DropOldest: w.rnd.IntN(2) == 0,
			PerSender: w.maybe(10, 20), SenderBytes: int64(w.maybe(10, 400)),
		})
	}
	w.same("Put", func(s inbox.Store, seqs map[int64]uint64) any {
		var results []any
		var wg sync.WaitGroup
		for i, e := range entries {
			wg.Add(1)
			s.Put(ctx, e, quotas[i], func(r inbox.Result) {
				defer wg.Done()
				if r.Err == nil && !r.Repeat {
					seqs[e.Stored.Unix()] = r.Seq
				}
				results = append(results, r.Err, r.Repeat, w.entryWith(seqs, to, r.Seq), plain(r.Dropped...), plain(byAge(r.Expired)...))
			})
		}
		wg.Wait()
		return results
	})
}

// replace puts an entry and replaces some others.
func (w *twin) replace(to inbox.Address) {
	w.puts = append(w.puts, to)
	e := &inbox.Entry{To: to, From: alice, ID: inbox.ID{byte(w.rnd.IntN(60))}, Stored: time.Unix(int64(len(w.puts)), 0), Data: []byte("notice")}
	q := inbox.Quota{Messages: w.maybe(4, 40), DropOldest: w.rnd.IntN(2) == 0}
	var targets []*inbox.Entry
	for old := range w.memory.Entries(ctx, to, 0) {
		if w.rnd.IntN(4) == 0 {
			old.Flags, old.Data = 1, fmt.Appendf(make([]byte, w.maybe(4, 3*inlineMax)), "replaced by %d", len(w.puts))
			targets = append(targets, old)
		}
	}
	w.same("PutAndReplace", func(s inbox.Store, seqs map[int64]uint64) any {
		for _, r := range targets {
			r.Seq = seqs[r.Stored.Unix()]
		}
		r := s.(feedStore).PutAndReplace(ctx, e, q, targets)
		if r.Err == nil && !r.Repeat {
			seqs[e.Stored.Unix()] = r.Seq
		}
		return []any{r.Err, r.Repeat, plain(r.Dropped...), plain(byAge(r.Expired)...)}
	})
}

func (w *twin) entryWith(seqs map[int64]uint64, to inbox.Address, seq uint64) int64 {
	for entry, s := range seqs {
		if s == seq && w.puts[entry-1] == to {
			return entry
		}
	}
	return 0
}

// pick returns a function that names the same entries, some of which are gone, in each store.
func (w *twin) pick(to inbox.Address) func(map[int64]uint64) []uint64 {
	there, err := w.memory.Messages(ctx, to)
	require.NoError(w, err)
	picked := []int64{0}
	for _, m := range there[:min(len(there), w.maybe(2, 4))] {
		picked = append(picked, m.Stored.Unix())
	}
	for range min(len(there), w.maybe(2, 3)) {
		picked = append(picked, there[w.rnd.IntN(len(there))].Stored.Unix())
	}
	w.rnd.Shuffle(len(picked), func(i, j int) { picked[i], picked[j] = picked[j], picked[i] })
	return func(seqs map[int64]uint64) (list []uint64) {
		for _, entry := range picked {
			list = append(list, seqs[entry])
		}
		return list
	}
}

func (w *twin) step(to inbox.Address) {
	picked := w.pick(to)
	switch w.rnd.IntN(16) {
	default:
		w.put(to)
	case 0, 1:
		w.same("Delete", func(s inbox.Store, seqs map[int64]uint64) any { return fmt.Sprint(s.Delete(ctx, to, picked(seqs)...)) })
	case 2:
		until := time.Now().Add(time.Duration(1+w.rnd.IntN(5)) * time.Second)
		w.same("Lease", func(s inbox.Store, seqs map[int64]uint64) any {
			leased, err := s.Lease(ctx, to, until, picked(seqs)...)
			return fmt.Sprint(len(leased), err)
		})
	case 3:
		w.same("Release", func(s inbox.Store, seqs map[int64]uint64) any { return s.Release(ctx, to, picked(seqs)...) })
	case 4, 5:
		time.Sleep(time.Duration(w.rnd.IntN(5)) * time.Second)
	case 7, 8:
		if _, isLog := logOf(to); isLog {
			w.replace(to)
		}
	case 6:
		limit := 1 + w.rnd.IntN(5)
		w.same("Purge", func(s inbox.Store, _ map[int64]uint64) any {
			var expired []*inbox.Entry
			for n := limit; n == limit; {
				var err error
				n, err = s.Purge(ctx, limit, func(e *inbox.Entry) { expired = append(expired, e) })
				require.NoError(w, err)
				require.LessOrEqual(w, n, limit)
			}
			slices.SortFunc(expired, func(a, b *inbox.Entry) int { return a.Stored.Compare(b.Stored) })
			return plain(expired...)
		})
	}
	w.same("Entries", func(s inbox.Store, seqs map[int64]uint64) any {
		var list []*inbox.Entry
		for e, err := range s.Entries(ctx, to, picked(seqs)[0]) {
			require.NoError(w, err)
			require.Equal(w, seqs[e.Stored.Unix()], e.Seq)
			list = append(list, e)
		}
		return plain(list...)
	})
	limit, maxBytes := 1+w.rnd.IntN(10), w.rnd.IntN(100)+w.maybe(2, 3*partSize)
	w.same("PageBefore", func(s inbox.Store, seqs map[int64]uint64) any {
		page, more, err := s.(feedStore).PageBefore(ctx, to, cmp.Or(picked(seqs)[0], math.MaxUint64), limit, maxBytes)
		return []any{plain(page...), more, err}
	})
	w.checkPage(to)
	w.same("Count", func(s inbox.Store, _ map[int64]uint64) any { return fmt.Sprint(s.Count(ctx, to)) })
	w.same("Totals", func(s inbox.Store, _ map[int64]uint64) any { return fmt.Sprint(s.Totals(ctx)) })
}

// inspect compares what an operator sees.
func (w *twin) inspect() {
	w.same("inspection", func(s inbox.Store, _ map[int64]uint64) any {
		recipients, err := s.(inbox.Inspector).Recipients(ctx)
		require.NoError(w, err)
		var seen []any
		for _, r := range recipients {
			seen = append(seen, r.Address, r.Messages, r.Bytes, r.Oldest.Unix())
			messages, err := s.(inbox.Inspector).Messages(ctx, r.Address)
			require.NoError(w, err)
			for _, m := range messages {
				seen = append(seen, m.From, m.Bytes, m.Stored.Unix(), m.Expires.Unix())
			}
		}
		all, err := s.(inbox.Lister).Addressees(ctx)
		slices.SortFunc(all, inbox.Address.Compare)
		return fmt.Sprint(seen, all, err)
	})
	require.Equal(w, fmt.Sprint(w.memory.RealmTotals(ctx, logRealm)), fmt.Sprint(store{w.db}.RealmTotals(ctx, logRealm)))
	check, err := w.db.Check(ctx)
	require.NoError(w, err)
	require.Equal(w, fmt.Sprint(w.memory.Totals(ctx)), fmt.Sprint(check.Messages, check.Bytes, nil))
	require.Empty(w, check.Damaged)
}

// reopen restarts the DB, and sometimes makes it rebuild itself from the entries.
func (w *twin) reopen(inboxes []inbox.Address) {
	require.NoError(w, w.db.Close())
	o, rescue := w.db.o, w.rnd.IntN(3) == 0
	if o.Quarantine = true; rescue {
		require.NoError(w, writeFile(o.FS, "data", markerName, []byte("damaged")))
	}
	w.db = reopen(w.T, &o)
	require.Equal(w, rescue, w.db.Rescued() != nil)
	for _, to := range inboxes {
		for _, seq := range w.seqs[0] {
			require.NoError(w, w.memory.Release(ctx, to, seq))
		}
	}
}

func TestLogsAgainstMemory(t *testing.T) {
	testenv.Medium(t)
	rnd, steps := testenv.Rand(t), 10_000
	if testenv.Quick() {
		steps = 1500
	}
	synctest.Test(t, func(t *testing.T) {
		w := &twin{T: t, rnd: rnd, memory: inbox.NewMemory(nil), seqs: [2]map[int64]uint64{{}, {}}}
		w.db = reopen(t, &Options{FS: vfs.NewMem(), tune: small})
		defer func() { require.NoError(t, w.db.Close()) }()
		inboxes := []inbox.Address{logNamed("a"), logNamed("b"), {Realm: logRealm, Name: "too short for a log"}}
		for range steps {
			w.step(inboxes[rnd.IntN(5)/2])
			if rnd.IntN(100) == 0 {
				w.reopen(inboxes)
			}
			if rnd.IntN(20) == 0 {
				w.inspect()
			}
		}
	})
}
