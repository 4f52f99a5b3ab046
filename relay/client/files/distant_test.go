package files

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// The tests in this file are about a store that takes long to answer.

const distance = 150 * time.Millisecond

// delayStore makes the store's answers take some time, and returns the counter of its requests.
func (w *world) delayStore(delay time.Duration) *atomic.Int64 {
	requests := new(atomic.Int64)
	w.store.setFault(func(ctx context.Context) error {
		requests.Add(1)
		select {
		case <-time.After(delay):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return requests
}

func TestDownloadFromADistantStore(t *testing.T) {
	testenv.Long(t)
	inWorld(t, nil, func(w *world) {
		content := w.content(24 * mib)
		ref := w.person(1).put(content)
		secondsAt := func(delay time.Duration) float64 {
			bob, link := w.person(2), relaytest.Faults{Bandwidth: 12 * mib, Delay: time.Millisecond, Buffer: mib}
			bob.network.Set(link, link)
			w.delayStore(delay)
			began := time.Now()
			bob.expect(ref, content)
			return time.Since(began).Seconds()
		}
		near := secondsAt(time.Millisecond)
		assert.Greater(w, near/secondsAt(distance), 0.7)

		host.OfServer(w.server.Load()).Files.HasSpareMemory = func() bool { return false }
		assert.Greater(w, near/secondsAt(distance), 0.45, "the window grows also without reading ahead")
	})
}

func TestReadingAheadIsBounded(t *testing.T) {
	testenv.Medium(t)
	inWorld(t, nil, func(w *world) {
		ann := w.person(1)
		ref := ann.put(w.content(12 * mib))
		requests := w.delayStore(distance)
		read := func(p *person, offset int64) error {
			_, err := p.conn().read(w.Context(), &fileframe.Request{Op: fileframe.Read, File: ref.ref.ID, Offset: offset, Length: 1}, func() {})
			return err
		}
		for i := range int64(12) {
			require.NoError(w, read(ann, i*fileframe.SegmentSize))
		}
		assert.EqualValues(w, 12, requests.Load())
		time.Sleep(time.Minute)
		require.NoError(w, read(ann, 1))
		assert.EqualValues(w, 13, requests.Load(), "tiny reads earn no more segments")

		bob, slow := w.person(2), relaytest.Faults{Bandwidth: 250_000, Delay: 25 * time.Millisecond, Buffer: 8 * mib}
		bob.network.Set(slow, slow)
		requests.Store(0)
		f, err := Open(w.Context(), bob.Client, ref)
		require.NoError(w, err)
		defer f.Close()
		downloaded := make(chan error, 1)
		go func() {
			_, err := io.CopyN(io.Discard, f, mib)
			downloaded <- err
		}()
		// The window swings, so probe all the time. At its peak, four chunks are under way, which take 1.05 s on this link.
		var probes sync.WaitGroup
		for ; len(downloaded) == 0; time.Sleep(50 * time.Millisecond) {
			probes.Go(func() { assert.Less(w, bob.roundTrip(), 1250*time.Millisecond) })
		}
		probes.Wait()
		require.NoError(w, <-downloaded)
		assert.LessOrEqual(w, requests.Load(), int64(8), "a slow reader is not far behind the loads")

		require.NoError(w, Erase(w.Context(), ann.Client, ref.Token()))
		assert.ErrorIs(w, read(bob, 2*fileframe.SegmentSize), ErrNotFound, "what is loaded does not outlast an erasure")
	})
}

func TestReadingAheadLeavesHalfOfTheMemory(t *testing.T) {
	inWorld(t, func(w *world) { w.limits.TransitBytes = 16 * mib }, func(w *world) {
		const readers = 8
		ann, content := w.person(1), w.content(4*mib)
		ref := ann.put(content)
		w.delayStore(distance)
		for i := range byte(readers) { // each would have three segments loaded, and then stops reading
			conn := w.person(2 + i).conn()
			for range 2 {
				_, err := conn.read(w.Context(), &fileframe.Request{Op: fileframe.Read, File: ref.ref.ID, Offset: 1, Length: 1}, func() {})
				require.NoError(w, err)
			}
		}
		assert.LessOrEqual(w, w.store.loaded.Load(), int64(8*mib+2*readers))
		assert.Greater(w, w.store.loaded.Load(), int64(4*mib), "a quarter is too little for a distant bucket")

		w.delayStore(0)
		began := time.Now()
		ann.expect(ann.put(content), content)
		assert.Less(w, time.Since(began), time.Second, "other transfers do not wait for that memory")
	})
}
