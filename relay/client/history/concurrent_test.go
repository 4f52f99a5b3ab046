package history

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

func unmetered(w *world) { w.limits.Unmetered = true }

func secondary(c *client.Config) { c.Secondary = true }

// session returns another client of a person, with a network of its own.
func (p *person) session(change ...func(*client.Config)) *person {
	s := &person{w: p.w, identity: p.identity, state: p.state, network: relaytest.NewNetwork(p.w, 1), dropped: p.dropped}
	c, err := client.New(p.w.Context(), s.config(append(change, secondary)...))
	require.NoError(p.w, err)
	p.w.Cleanup(func() { c.Close() })
	s.Client = c
	return s
}

// paged returns the words of all pages, in the order of the log.
func (w *world) paged(log *Log, n int) string {
	pages := w.pages(log, n)
	slices.Reverse(pages)
	return strings.Join(pages, " ")
}

// expectNoGap checks that a live reader, a later one and pages all have the same count of entries, and no gap.
func (w *world) expectNoGap(log *Log, live *follower, count int) {
	w.Helper()
	got, err := live.result()
	require.NoError(w, err)
	require.NotContains(w, got, "GAP")
	require.Len(w, strings.Fields(got), count)
	w.expect(log, Cursor{}, got)
	for _, n := range []int{3, 50} {
		require.Equal(w, got, w.paged(log, n), "pages of %d", n)
	}
}

func TestOpenForEachRequest(t *testing.T) {
	testenv.Medium(t)
	for _, hasStore := range []bool{true, false} {
		for _, requests := range []int{20, 200} {
			t.Run(fmt.Sprintf("store=%v/requests=%d", hasStore, requests), func(t *testing.T) {
				r := testenv.Rand(t)
				inWorld(t, unmetered, func(w *world) {
					anns := w.ann.open(nil)
					live := w.follow(anns)
					if !hasStore {
						w.bob.Close()
						w.bob.connect(func(c *client.Config) { c.Store = nil })
					}
					// The entries are stamped one after another, and race to the relay when the client is online again.
					w.bob.open(nil)
					plugIn := w.bob.unplug()
					var serving sync.WaitGroup
					for i := range requests {
						delay := time.Duration(r.IntN(1000)) * time.Millisecond
						serving.Go(func() {
							time.Sleep(delay)
							assert.NoError(w, w.bob.open(nil).Append(w.Context(), fmt.Append(nil, i)))
						})
					}
					time.Sleep(time.Second)
					plugIn()
					serving.Wait()
					w.expectNoGap(anns, live, requests)
				})
			})
		}
	}
}

func TestProcessesPostAtOnce(t *testing.T) {
	testenv.Medium(t)
	const processes = 20
	for _, spread := range []int{1, 1000} { // over how many ms they start; later ones find earlier entries in the Store
		t.Run(fmt.Sprint("spread=", spread), func(t *testing.T) {
			r := testenv.Rand(t)
			inWorld(t, unmetered, func(w *world) {
				anns := w.ann.open(nil)
				live := w.follow(anns)
				w.post(w.bob.open(nil), "first")
				settle()
				ids := make([]string, processes)
				var running sync.WaitGroup
				for i := range processes {
					start := time.Duration(r.IntN(spread)) * time.Millisecond
					latency := time.Duration(r.IntN(300)) * time.Millisecond
					running.Go(func() {
						time.Sleep(start)
						s := w.bob.session()
						defer s.Close()
						log := s.open(nil)
						time.Sleep(time.Duration(i) * time.Millisecond)
						s.network.Set(relaytest.Faults{Delay: latency}, relaytest.Faults{})
						p, err := log.Post(w.Context(), fmt.Append(nil, i))
						require.NoError(w, err)
						require.NoError(w, p.Wait(w.Context()))
						ids[i] = p.ID
					})
				}
				running.Wait()
				w.post(w.bob.session().open(nil), "last")
				w.expectNoGap(anns, live, processes+2)

				w.omit(ids...)
				w.expect(anns, Cursor{}, "first GAP last")
				assert.Contains(w, w.paged(anns, 1), "GAP")
			})
		})
	}
}

func TestUnusedLogsAreForgotten(t *testing.T) {
	inWorld(t, unmetered, func(w *world) {
		kept := w.ann.open(nil)
		for i := range 20 {
			log, err := Open(w.Context(), w.ann.group(), fmt.Sprint(i), nil)
			require.NoError(w, err)
			w.write(log, "word")
		}
		open := openLogsOf(kept.parts)
		count := func() int {
			open.mu.Lock()
			defer open.mu.Unlock()
			return len(open.logs)
		}
		settle()
		for i := 0; i < 1000 && count() > 1; i++ { // cleanups run outside the bubble, so there is nothing to wait for
			runtime.GC()
		}
		assert.Equal(w, 1, count())
		assert.Same(w, kept, w.ann.open(nil))
	})
}

func TestLogThatIsOpenedAfterErasingStartsAnew(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log := w.ann.open(nil)
		w.write(log, "erased")
		require.NoError(w, log.Erase(w.Context()))
		w.write(w.ann.open(nil), "new")
		w.expect(log, Cursor{}, "new")
	})
}

func TestCursorShrinksAfterABurst(t *testing.T) {
	m := &model{isFeed: true}
	var burst []stamp
	for range 3 * burstRuns {
		m.now = 0 // all have the same time
		burst = append(burst, m.write(&modelWriter{author: 1}, true))
	}
	for _, s := range burst {
		require.Equal(t, inOrder, m.read(s))
	}
	assert.Len(t, m.recent, 1+burstRuns)
	m.read(m.write(&modelWriter{author: 2}, true))
	assert.Len(t, m.recent, 2+spareRuns)
	m.read(m.write(&modelWriter{author: 1}, true))
	for _, s := range burst {
		require.GreaterOrEqual(t, m.judge(s), repeated)
	}
}
