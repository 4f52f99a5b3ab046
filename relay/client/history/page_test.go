package history

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// withEachRelay runs a test against a relay that can select pages, and against one that cannot.
func withEachRelay(t *testing.T, prepare, test func(*world)) {
	for _, plain := range []bool{false, true} {
		t.Run(fmt.Sprint("plain=", plain), func(t *testing.T) {
			inWorld(t, func(w *world) {
				if w.plain = plain; prepare != nil {
					prepare(w)
				}
			}, test)
		})
	}
}

func describePage(p *Page) string {
	var words []string
	for _, e := range p.Entries {
		words = append(words, describe(e)...)
	}
	return strings.Join(words, " ")
}

// pages describes all pages of a log, the latest first.
func (w *world) pages(log *Log, n int) (all []string) {
	w.Helper()
	p, err := log.Latest(w.Context(), n)
	for ; ; p, err = p.Earlier(w.Context(), n) {
		require.NoError(w, err)
		if all = append(all, describePage(p)); !p.More {
			return all
		}
	}
}

func TestPages(t *testing.T) {
	withEachRelay(t, holding(6), func(w *world) {
		ctx, anns, bobs := w.Context(), w.ann.open(nil), w.bob.open(nil)
		assert.Equal(w, []string{""}, w.pages(bobs, 2))
		w.write(anns, "1 2")
		require.NoError(w, bobs.Append(ctx)) // takes no place in a page
		w.write(bobs, "3")
		w.write(anns, "4 5")
		assert.Equal(w, []string{"4 5", "2 3", "1"}, w.pages(bobs, 2))
		assert.Equal(w, []string{"1 2 3 4 5"}, w.pages(bobs, 5))

		latest, err := bobs.Latest(ctx, 2)
		require.NoError(w, err)
		upTo, err := bobs.UpTo(ctx, latest.Entries[0].Cursor(), 3)
		require.NoError(w, err)
		assert.Equal(w, "2 3 4", describePage(upTo))
		end, err := bobs.Latest(ctx, 0)
		require.NoError(w, err)
		assert.Empty(w, end.Entries)
		before, err := end.Earlier(ctx, 1)
		require.NoError(w, err)
		assert.Equal(w, "5", describePage(before))

		w.write(bobs, "6")
		w.write(anns, "7")
		w.expect(bobs, latest.Cursor(), "6 7")
		w.expect(bobs, end.Cursor(), "6 7")
		w.expect(bobs, latest.Entries[0].Cursor(), "5 6 7")
		assert.Equal(w, []string{"5 6 7", "GAP 3 4"}, w.pages(bobs, 3))
		w.expect(bobs, Cursor{}, "GAP 3 4 5 6 7")

		w.write(anns, "8 9")
		expired, err := latest.Earlier(ctx, 2)
		require.NoError(w, err)
		assert.Equal(w, "GAP", describePage(expired))
		assert.False(w, expired.More)

		for _, n := range []int{-1, maxPageEntries + 1} {
			_, err = bobs.Latest(ctx, n)
			assert.ErrorContains(w, err, "a page has 0 to 10000 entries")
		}
		doc := w.ann.open(document)
		_, err = doc.Latest(ctx, 1)
		assert.ErrorIs(w, err, errNotFeed)
		_, err = doc.UpTo(ctx, latest.Cursor(), 1)
		assert.ErrorContains(w, err, "another log")
	})
}

func TestLatestDownloadsOnlyItsPage(t *testing.T) {
	inWatchedWorld(t, func(w *watchedWorld) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		for range 300 {
			require.NoError(w, anns.Append(w.Context(), make([]byte, 100)))
		}
		before := w.bob.downloaded.Load()
		p, err := bobs.Latest(w.Context(), 50)
		require.NoError(w, err)
		assert.Len(w, p.Entries, 50)
		assert.Less(w, w.bob.downloaded.Load()-before, int64(20_000))
	})
}

// A chatModel is what writers have been told about their entries.
type chatModel struct {
	mu      sync.Mutex
	posted  []string // IDs
	text    map[string]string
	deleted map[string]bool
}

// agree checks that the writer and all readers, in any order, have the same text for an ID.
func (m *chatModel) agree(w *world, id, text string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if known, ok := m.text[id]; ok {
		assert.Equal(w, known, text)
	}
	m.text[id] = text
}

// act lets a writer post and delete entries, and restart now and then.
func (m *chatModel) act(w *world, p *person, r *rand.Rand, steps int) {
	log := p.open(nil)
	var own []string
	for i := range steps {
		time.Sleep(time.Duration(r.IntN(2000)) * time.Millisecond)
		m.mu.Lock()
		targets := own
		if p == w.ann {
			targets = m.posted
		}
		m.mu.Unlock()
		switch n := r.IntN(10); {
		case n == 0:
			log = p.reopen()
		case n <= 2 && len(targets) > 0:
			id := targets[max(0, len(targets)-1-r.IntN(10))]
			if err := log.Delete(w.Context(), id); p != w.ann || !errors.Is(err, ErrNotFound) { // its writer may not have sent it yet
				assert.NoError(w, err)
				m.mu.Lock()
				m.deleted[id] = true
				m.mu.Unlock()
			}
		default:
			text := fmt.Sprintf("%.4s-%d", p.key(), i)
			pending, err := log.Post(w.Context(), []byte(text))
			assert.NoError(w, err)
			m.agree(w, pending.ID, text)
			m.mu.Lock()
			own, m.posted = append(own, pending.ID), append(m.posted, pending.ID)
			m.mu.Unlock()
		}
	}
	assert.NoError(w, log.Append(w.Context()))
}

// A screen is what an application shows.
type screen struct {
	ids  []string
	gaps int
}

func (s *screen) show(w *world, m *chatModel, entries ...*Entry) {
	for _, e := range entries {
		if s.ids = slices.DeleteFunc(s.ids, func(id string) bool { return id == e.Deleted }); e.Gap {
			s.gaps++
		}
		if e.ID != "" {
			s.ids = append(s.ids, e.ID)
			m.agree(w, e.ID, string(e.Items[0]))
		}
	}
}

func (s *screen) catchUp(w *world, m *chatModel, log *Log, from Cursor) {
	for e, err := range log.Read(w.Context(), from) {
		require.NoError(w, err)
		if s.show(w, m, e); e.CaughtUp {
			return
		}
	}
}

// open shows all pages, and returns the cursor after them.
func (s *screen) open(w *world, m *chatModel, log *Log, r *rand.Rand, pause time.Duration) Cursor {
	p, err := log.Latest(w.Context(), r.IntN(8))
	require.NoError(w, err)
	entries, end := p.Entries, p.Cursor()
	for p.More {
		time.Sleep(pause)
		p, err = p.Earlier(w.Context(), 1+r.IntN(8))
		require.NoError(w, err)
		entries = append(p.Entries, entries...)
	}
	s.show(w, m, entries...)
	return end
}

func TestPagesEqualAFullRead(t *testing.T) {
	testenv.Long(t)
	for _, limit := range []int{0, 60} {
		t.Run(fmt.Sprint("limit=", limit), func(t *testing.T) {
			r := testenv.Rand(t)
			split := func() *rand.Rand { return rand.New(rand.NewPCG(r.Uint64(), r.Uint64())) }
			inWorld(t, holding(limit), func(w *world) {
				m := &chatModel{text: map[string]string{}, deleted: map[string]bool{}}
				w.ann.open(nil)
				cat, log := w.member(), w.member().open(nil)
				var live, midway, full, paged screen
				var writers, reader sync.WaitGroup
				ctx, cancel := context.WithCancel(w.Context())
				defer cancel()
				reader.Go(func() {
					for e, err := range log.Read(ctx, Cursor{}) {
						if err == nil {
							live.show(w, m, e)
						}
					}
				})
				for _, p := range []*person{w.ann, w.bob, cat} {
					own := split()
					writers.Go(func() { m.act(w, p, own, 40) })
				}
				own := split()
				writers.Go(func() {
					for range 4 {
						time.Sleep(time.Duration(own.IntN(15_000)) * time.Millisecond)
						w.stop()
						w.serve()
					}
				})
				time.Sleep(25 * time.Second)
				cursor := midway.open(w, m, log, r, time.Second)
				writers.Wait()
				time.Sleep(time.Minute)
				cancel()
				reader.Wait()

				midway.catchUp(w, m, log, cursor)
				full.catchUp(w, m, log, Cursor{})
				paged.open(w, m, log, r, 0)
				require.NotEmpty(w, m.deleted)
				assert.Equal(w, full, paged)
				kept := slices.DeleteFunc(m.posted, func(id string) bool { return m.deleted[id] })
				assert.ElementsMatch(w, kept, live.ids)
				assert.Zero(w, live.gaps)
				if limit == 0 {
					assert.Equal(w, live, full)
					assert.Equal(w, live, midway)
				} else {
					assert.Equal(w, screen{live.ids[len(live.ids)-len(full.ids):], 1}, full)
					assert.Subset(w, midway.ids, full.ids)
				}
			})
		})
	}
}

// plainStore hides the optional methods of a store.
type plainStore struct{ inbox.Store }

func TestPageOmitsAnEntryThatCameWithItsNotice(t *testing.T) {
	entry, notice := &record{id: entryID{1}, items: [][]byte{nil}}, &record{deletes: entryID{1}}
	for _, records := range [][]*record{{entry, notice}, {notice, entry}} {
		s := newSelection(new(sync.Map))
		for _, r := range records {
			s.add(r, false)
		}
		assert.Empty(t, s.live)
	}
}

func TestRelaySendsAPageOutOfOrder(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log := w.ann.open(nil)
		w.write(log, "1 2")
		renumber := func(e *inbox.Entry) *inbox.Entry {
			changed := *e
			changed.Seq = 1
			return &changed
		}
		w.store.tamper.Store(&renumber)
		_, err := log.Latest(w.Context(), 2)
		assert.ErrorIs(w, err, errBatch)
	})
}
