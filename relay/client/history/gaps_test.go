package history

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// post appends a word a second after the last, and returns its ID.
func (w *world) post(log *Log, word string) string {
	w.Helper()
	time.Sleep(time.Second)
	p, err := log.Post(w.Context(), []byte(word))
	require.NoError(w, err)
	require.NoError(w, p.Wait(w.Context()))
	return p.ID
}

// omit makes the relay withhold the entries with the given IDs.
func (w *world) omit(ids ...string) {
	tamper := func(e *inbox.Entry) *inbox.Entry {
		for _, id := range ids {
			if b, _ := base64.RawURLEncoding.DecodeString(id); bytes.Contains(b, e.ID[:]) {
				return nil
			}
		}
		return e
	}
	w.store.tamper.Store(&tamper)
	w.restart(w.store)
}

func (p *person) reopen() *Log {
	p.Close()
	return p.connect().open(nil)
}

func TestOmissionBetweenRuns(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log, bobs := w.ann.open(nil), w.bob.open(nil)
		w.post(log, "pay")
		second := w.post(log, "don't")
		third := w.post(w.ann.reopen(), "really")
		w.post(w.ann.reopen(), "do")
		w.expect(bobs, Cursor{}, "pay don't really do")

		for id, want := range map[string][]string{
			second: {"pay GAP really do", "do", "really", "pay GAP"},
			third:  {"pay don't GAP do", "do", "don't GAP", "pay"},
		} {
			w.omit(id)
			w.expect(bobs, Cursor{}, want[0])
			assert.Equal(w, want[:1], w.pages(bobs, 10))
			assert.Equal(w, want[1:], w.pages(bobs, 1), "at the edge of a page")
		}
	})
}

// A model is a log without cryptography, and a reader of it.
type model struct {
	progress
	isFeed bool
	now    uint64
	runs   int
}

// A modelWriter is a client that links its runs if it has a store.
type modelWriter struct {
	author   byte
	hasStore bool
	last     position
}

func (m *model) write(w *modelWriter, newRun bool) stamp {
	m.now += burstTime
	s := stamp{position: w.last, previous: w.last, fresh: true}
	if newRun || s.number == 0 {
		m.runs++
		s.position = position{counter: counter{run: runName{byte(m.runs), byte(m.runs >> 8)}}, author: authorTag{w.author}}
		if !w.hasStore {
			s.previous = position{}
		}
	}
	s.number, s.time = s.number+1, m.now
	w.last = s.position
	return s
}

func (m *model) read(s stamp) verdict {
	v := m.judge(s)
	if v != repeated {
		m.progress = m.after(s.position, m.isFeed)
	}
	return v
}

func TestManySessions(t *testing.T) {
	for _, c := range []struct{ isFeed, hasStore bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			m := &model{isFeed: c.isFeed}
			ann, bot, daemon := &modelWriter{author: 1}, &modelWriter{author: 2, hasStore: c.hasStore}, &modelWriter{author: 2}
			all := []stamp{m.write(ann, false), m.write(daemon, false)}
			for range 1100 {
				all = append(all, m.write(bot, true))
			}
			all = append(all, m.write(ann, false), m.write(daemon, false))
			for i, s := range all {
				require.LessOrEqual(t, m.read(s), unverified, "entry %d", i)
			}
			cursor := Cursor{progress: m.progress}
			text, _ := cursor.MarshalText()
			assert.Less(t, len(text), map[bool]int{true: 650, false: 28_000}[c.isFeed])
			require.NoError(t, cursor.UnmarshalText(text))
			require.Equal(t, m.counters(), cursor.counters())

			m.progress = cursor.progress
			if c.isFeed {
				for i, s := range all {
					require.GreaterOrEqual(t, m.judge(s), repeated, "a replay of entry %d", i)
				}
			}
			for _, w := range []*modelWriter{ann, bot} {
				m.write(w, true)
				assert.Equal(t, afterGap, m.read(m.write(w, false)), "the start of a run is omitted")
			}
			m.write(bot, true)
			assert.Equal(t, c.hasStore, m.read(m.write(bot, true)) == afterGap, "a whole run is omitted")
		})
	}
}

func TestReleasedCursorShrinksWithoutGaps(t *testing.T) {
	m, ann, bot := &model{isFeed: true}, &modelWriter{author: 1}, &modelWriter{author: 2}
	m.older = []counter{m.write(ann, true).counter}
	for range 400 {
		m.older = slices.Insert(m.older, 0, m.write(bot, true).counter)
	}
	cursor, err := decodeCursor(Cursor{progress: m.progress}.encodeV1())
	require.NoError(t, err)
	m.progress = cursor.progress
	assert.Equal(t, inOrder, m.judge(stamp{position: position{counter: counter{ann.last.run, 2}}}))
	for range 100 {
		require.Equal(t, inOrder, m.read(m.write(bot, true)))
	}
	assert.Less(t, len(Cursor{progress: m.progress}.encode()), 800)
	assert.Equal(t, unverified, m.read(m.write(ann, false)))
}

func TestDamagedCursorIsRefused(t *testing.T) {
	m := &model{isFeed: true}
	m.read(m.write(&modelWriter{author: 1}, true))
	text, _ := Cursor{anchor: logs.Anchor{Seq: 5}, progress: m.progress}.MarshalText()
	for i := range text {
		for _, c := range []byte("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_") {
			if damaged := slices.Replace(slices.Clone(text), i, i+1, c); c != text[i] {
				require.ErrorIs(t, new(Cursor).UnmarshalText(damaged), errCursor, "%s", damaged)
			}
		}
		require.ErrorIs(t, new(Cursor).UnmarshalText(text[:max(i, 1)]), errCursor)
	}
}

func TestSnapshotOverstatesANumber(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(document), w.bob.open(document)
		w.write(anns, "1")
		cursor := w.expect(bobs, Cursor{}, "1").Cursor()
		cursor.recent[0].number += 10
		require.NoError(w, bobs.Snapshot(w.Context(), cursor, []byte("1")))
		w.write(anns, "2 3")
		w.expect(anns, Cursor{}, "SNAPSHOT 1 GAP 2 3")
	})
}

func TestResendAfterASnapshotIsDropped(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(document), w.bob.open(document)
		p, resume := w.postUnconfirmed(w.ann, anns, "1")
		w.write(bobs, "2")
		require.NoError(w, bobs.Snapshot(w.Context(), w.expect(bobs, Cursor{}, "1 2").Cursor(), []byte("12")))
		resume()
		require.NoError(w, p.Wait(w.Context()))
		w.write(anns, "3")
		w.expect(anns, Cursor{}, "SNAPSHOT 12 3")
	})
}

func TestRestoreRepeatsNothingOld(t *testing.T) {
	testenv.Medium(t)
	inWorld(t, nil, func(w *world) {
		bobs := w.bob.open(nil)
		for range spareRuns + 3 {
			time.Sleep(burstTime * time.Millisecond)
			w.post(w.ann.reopen(), "old")
		}
		require.NoError(w, bobs.Delete(w.Context(), w.post(bobs, "deleted")))
		backup := w.store.backup(w.T)
		w.post(bobs, "lost")
		end, err := bobs.Latest(w.Context(), 0)
		require.NoError(w, err)
		var whole Cursor
		for e := range bobs.Read(w.Context(), Cursor{}) {
			if whole = e.Cursor(); e.CaughtUp {
				break
			}
		}
		w.restart(backup)
		w.post(w.ann.open(nil), "new")
		w.expect(bobs, whole, "GAP new")
		w.expect(bobs, end.Cursor(), "GAP new")
		before, err := bobs.UpTo(w.Context(), whole, 1)
		require.NoError(w, err)
		assert.True(w, before.Entries[len(before.Entries)-1].Gap)
	})
}

func TestFrameIDOfAnotherWriterHidesNothing(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		id, err := parseEntryID(anns.id, w.post(anns, "1"))
		require.NoError(w, err)
		id[idRunAt-1]++
		w.forge(bobs, func(v *extension.View) *frame.Brep {
			body := make([]byte, entryHeadSize)
			(&entryHead{number: 1}).put(body)
			f := &frame.Brep{Type: frame.TypeAppend, ID: [16]byte(id[idFrameAt:])}
			return sealInto(f, w.bob.identity, v, logs.Header{Log: bobs.id}, body, trailer{fieldReplaces: []byte("short")})
		})
		w.forge(bobs, func(v *extension.View) *frame.Brep { // claims Ann's next number
			return forged(bobs, v, trailer{fieldReplaces: replacesField(w.ann.key(), &entryHead{run: [8]byte(id[idRunAt:]), number: 2})})
		})
		w.write(anns, "2")
		w.expect(anns, Cursor{}, "1 2")
	})
}

// crowd has so many authors write two runs each that a cursor has no spare room.
func (m *model) crowd() {
	for i := range 2 * spareRuns {
		m.read(m.write(&modelWriter{author: byte(100 + i/2)}, true))
	}
}

func TestForgottenRuns(t *testing.T) {
	start := func() (m *model, a, b *modelWriter) {
		m, a, b = &model{isFeed: true}, &modelWriter{author: 1, hasStore: true}, &modelWriter{author: 1, hasStore: true}
		return m, a, b
	}
	t.Run("one continues after another's offline queue", func(t *testing.T) {
		m, a, b := start()
		late := m.write(b, false)
		m.read(m.write(a, false))
		m.read(late)
		m.crowd()
		assert.Equal(t, unverified, m.read(m.write(a, false)))
	})
	t.Run("the end of one is omitted", func(t *testing.T) {
		m, a, b := start()
		m.read(m.write(a, false))
		m.write(a, false)
		m.read(m.write(b, false))
		m.crowd()
		assert.Equal(t, afterGap, m.read(m.write(a, false)))
	})
	t.Run("one is repeated while its predecessor's run goes on", func(t *testing.T) {
		m, a, b := start()
		m.read(m.write(a, false))
		b.last = a.last
		first := m.write(b, true)
		m.read(first)
		m.read(m.write(a, false))
		m.crowd()
		assert.Equal(t, suspect, m.read(first))
	})
	t.Run("the clock is set back", func(t *testing.T) {
		for _, hasStore := range []bool{false, true} {
			m, a, _ := start()
			m.now, a.hasStore = 1e8, hasStore
			for i := range 4 * spareRuns {
				if i == 2*spareRuns {
					m.now = 0
				}
				if v := m.read(m.write(a, true)); hasStore || i != 2*spareRuns { // nothing tells that one from a repeat
					require.Equal(t, inOrder, v, "run %d", i)
				}
			}
		}
	})
}

// simulate returns the records of authors who each have three writers with one store.
func simulate(r *rand.Rand) (all []*record) {
	m, authors := new(model), 1+r.IntN(12)
	pace := r.Uint64N(burstTime)
	writers, stored := make([]modelWriter, 3*authors), make([]position, authors)
	for seq := range uint64(300) {
		i := r.IntN(len(writers))
		w, restarts := &writers[i], writers[i].last.number == 0 || r.IntN(1+i%3*8) == 0
		if restarts {
			*w = modelWriter{author: byte(i / 3), hasStore: i/3%4 != 3, last: stored[i/3]}
		}
		m.now -= min(m.now, pace) // so that runs are forgotten early or late
		s := m.write(w, restarts)
		stored[i/3] = s.position
		all = append(all, &record{
			anchor: logs.Anchor{Seq: seq + 1, ID: frameID(s.counter)}, head: entryHead{foundEmpty: seq == 0},
			stamp: s, id: newEntryID(logs.ID{}, [8]byte{}, s.counter), items: [][]byte{nil},
		})
	}
	return all
}

// readInPages returns the entries of all pages, which have random sizes.
func readInPages(r *rand.Rand, log logs.ID, records []*record) (entries []*Entry, end Cursor) {
	var later []stamp
	for len(records) > 0 {
		s := newSelection(new(sync.Map))
		for n := 1 + r.IntN(100); n > 0 && len(records) > 0; n-- {
			s.add(records[len(records)-1], len(records) == 1)
			records = records[:len(records)-1]
		}
		p := s.page(log, logs.Anchor{}, later)
		if entries, later = append(p.Entries, entries...), p.trail.unverified; end.isZero() {
			end = p.cursor
		}
	}
	return entries, end
}

func TestSimulatedWriters(t *testing.T) {
	testenv.Medium(t)
	r, log := testenv.Rand(t), logID(logs.Group{}, logs.KindFeed, "chat")
	hasGap := func(e *Entry) bool { return e.Gap }
	for range 100 {
		all := simulate(r)
		opened := r.IntN(len(all))
		entries, cursor := readInPages(r, log, all[:opened])
		q := newSequencer(log, cursor)
		for _, record := range all[opened:] {
			e := q.take(record)
			require.NotNil(t, e)
			entries = append(entries, q.finish(e))
		}
		require.Equal(t, -1, slices.IndexFunc(entries, hasGap), "a false gap; the pages end at %d", opened)
		require.Len(t, entries, len(all))

		repeat := q.take(all[r.IntN(len(all))])
		require.True(t, repeat == nil || q.gap || cursor.partial, "a repeat shows no gap")

		if named := all[r.IntN(len(all))].stamp.previous; named.number != 0 {
			entries, _ = readInPages(r, log, slices.DeleteFunc(all, func(r *record) bool { return r.stamp.counter == named.counter }))
			require.True(t, slices.ContainsFunc(entries, hasGap), "an omission shows no gap")
		}
	}
}

func TestTooLargeEntryInAQueueLeavesNoGap(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		plugIn := w.bob.unplug()
		var posted []*Pending
		for _, item := range [][]byte{[]byte("1"), make([]byte, maxBody-100), []byte("2")} {
			p, err := bobs.Post(w.Context(), item)
			require.NoError(w, err)
			posted = append(posted, p)
		}
		plugIn()
		require.ErrorIs(w, posted[1].Wait(w.Context()), client.ErrTooLarge)
		require.NoError(w, posted[2].Wait(w.Context()))
		w.expect(anns, Cursor{}, "1 2")
	})
}

func TestSnapshotClaimsAnEntryThatWasResent(t *testing.T) {
	p := progress{older: []counter{{number: windowEntries + 1}}, claimed: 1}
	judge := func(number uint32, time uint64) verdict {
		return p.judge(stamp{position: position{counter: counter{number: number}, time: time}})
	}
	assert.Equal(t, repeated, judge(2, 1+clockMargin))
	assert.Equal(t, suspect, judge(1, 1))
	assert.Equal(t, suspect, judge(2, 2+clockMargin))
}

func TestForgottenAuthorContinues(t *testing.T) {
	m, ann := &model{isFeed: true}, new(modelWriter)
	m.read(m.write(ann, true))
	for i := range maxRecent {
		s := m.write(new(modelWriter), true)
		s.author = authorTag{1, byte(i), byte(i >> 8)}
		m.read(s)
	}
	assert.Equal(t, unverified, m.read(m.write(ann, false)))
}

func TestRunFollowsWhatAnEarlierClientHasLeft(t *testing.T) {
	left, own := &pending{recorded: true, inherited: true}, &pending{recorded: true}
	for i, p := range []*pending{left, own} {
		p.Body = make([]byte, entryHeadSize)
		(&entryHead{run: [8]byte{byte(i)}, number: 1}).put(p.Body)
	}
	w, conn := &writer{log: &Log{parts: new(extension.Parts)}, queue: []*pending{left, own}}, new(exchange.Conn)
	first, _ := w.next(conn)
	second, _ := w.next(conn)
	assert.Equal(t, &transmission{entry: left}, first)
	assert.Equal(t, &transmission{entry: own, previous: left.Body[:linkSize], fresh: true, follows: true}, second)
}

func TestEraseForgetsThePredecessor(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log := w.ann.open(nil)
		w.write(log, "erased")
		require.NoError(w, log.Erase(w.Context()))
		w.write(w.ann.reopen(), "new")
		w.expect(w.bob.open(nil), Cursor{}, "new")
	})
}
