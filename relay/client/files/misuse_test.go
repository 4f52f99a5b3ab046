package files

import (
	"bytes"
	"context"
	"io"
	"iter"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// The tests in this file send requests that Put and Open never would.

func (p *person) conn() *conn { return connOf(extension.PartsOf(p.Client).Connections.Current()) }

func (p *person) ask(r fileframe.Request) error {
	_, err := p.conn().ask(p.w.Context(), &r)
	return err
}

func (p *person) storeSegment(token Token, index int64, data []byte) error {
	return p.conn().store(p.w.Context(), &fileframe.Request{Op: fileframe.Segment, File: token, Offset: index * fileframe.SegmentSize, Length: len(data)}, data)
}

func TestTokenOfACompleteFileOnlyErases(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann := w.person(1)
		ref := ann.put([]byte("hello"))
		token := ref.Token()
		create := fileframe.Request{Op: fileframe.Create, File: token}
		requireRefusal(w, ann.ask(create), frame.CodeDenied, "cannot be written again")
		requireRefusal(w, ann.storeSegment(token, 0, []byte("other")), frame.CodeDenied, "")
		requireRefusal(w, ann.storeSegment(token, 1, []byte("more")), frame.CodeDenied, "")
		requireRefusal(w, ann.ask(fileframe.Request{Op: fileframe.Finish, File: token, Size: 5}), frame.CodeDenied, "")
		ann.expect(ref, []byte("hello"))

		require.NoError(w, Erase(w.Context(), ann.Client, token))
		w.restart(89 * day)
		requireRefusal(w, w.person(1).ask(create), frame.CodeDenied, "")
	})
}

func TestSegmentsAreWrittenOnce(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann, token := w.person(1), Token{1}
		assert.ErrorIs(w, ann.storeSegment(token, 0, []byte("early")), ErrNotFound)
		require.NoError(w, ann.ask(fileframe.Request{Op: fileframe.Create, File: token}))
		require.NoError(w, ann.storeSegment(token, 0, []byte("first")))
		require.NoError(w, ann.storeSegment(token, 0, []byte("again")))
		stored := make([]byte, 5)
		require.NoError(w, w.store.Get(w.Context(), w.segments()[0], 0, stored))
		assert.Equal(w, "first", string(stored))

		finish := fileframe.Request{Op: fileframe.Finish, File: token, Size: 4}
		assert.ErrorIs(w, ann.ask(finish), ErrNotFound, "it would count less than it has")
		require.NoError(w, ann.storeSegment(token, 2, []byte("beyond")))
		finish.Size = 5
		assert.ErrorIs(w, ann.ask(finish), ErrNotFound)
	})
}

func TestSegmentDoesNotOutliveAnErasure(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann, token := w.person(1), Token{1}
		require.NoError(w, ann.ask(fileframe.Request{Op: fileframe.Create, File: token}))
		erased := make(chan struct{})
		w.store.setFault(func(context.Context) error { <-erased; return nil })
		go func() {
			synctest.Wait()
			assert.NoError(w, Erase(w.Context(), ann.Client, token))
			synctest.Wait()
			close(erased)
		}()
		assert.ErrorIs(w, ann.storeSegment(token, 0, []byte("late")), ErrNotFound)
		assert.Empty(w, w.segments())
	})
}

func TestDataBeyondItsSegment(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann, token := w.person(1), Token{1}
		require.NoError(w, ann.ask(fileframe.Request{Op: fileframe.Create, File: token}))
		err := ann.conn().store(w.Context(), &fileframe.Request{Op: fileframe.Segment, File: token, Length: 3}, []byte("four"))
		requireRefusal(w, err, frame.CodeMalformed, "beyond its length")
		assert.Empty(w, w.segments())
	})
}

// A peer that announces segments and sends nothing, or asks and never reads, must not keep the relay's memory.
func TestStalledPeersYield(t *testing.T) {
	testenv.Medium(t)
	inWorld(t, func(w *world) { w.limits.TransitBytes = 16 * mib }, func(w *world) {
		ann, content := w.person(1), w.content(2*mib)
		ref := ann.put(content)
		var calls []*call
		for host := range byte(4) {
			p, token := w.person(1+host), Token{1, host}
			require.NoError(w, p.ask(fileframe.Request{Op: fileframe.Create, File: token}))
			for i := range int64(40) {
				request := &fileframe.Request{Op: fileframe.Segment, File: token, Offset: i % 2 * fileframe.SegmentSize, Length: fileframe.SegmentSize}
				calls = append(calls, p.conn().start(w.Context(), request, nil))
			}
			p = w.person(1 + host)
			p.network.Set(relaytest.Faults{}, relaytest.Faults{Stall: true})
			for range 10 {
				p.conn().start(w.Context(), &fileframe.Request{Op: fileframe.Read, File: ref.ref.ID, Length: fileframe.SegmentSize}, nil)
			}
		}
		synctest.Wait()
		requireRefusal(w, context.Cause(calls[39].ctx), frame.CodeOverloaded, "too many")

		bob, began := w.person(9), time.Now()
		own, err := Put(w.Context(), bob.Client, bytes.NewReader(content), nil)
		require.NoError(w, err)
		assert.Less(w, time.Since(began), 30*time.Second)
		bob.expect(own, content)
	})
}

// A slowStore calls afterList when a listing has been made, and beforePut when a Put can no longer be cancelled.
type slowStore struct {
	*faultyStore
	beforePut func(size int)
	afterList func()
}

func (s slowStore) Put(ctx context.Context, name string, data []byte) error {
	s.beforePut(len(data))
	return s.faultyStore.Put(context.WithoutCancel(ctx), name, data)
}

func (s slowStore) List(ctx context.Context, folder string) iter.Seq2[blob.Segment, error] {
	return func(yield func(blob.Segment, error) bool) {
		s.faultyStore.List(ctx, folder)(yield)
		s.afterList()
	}
}

// A large segment that is under way must not stay in the store when the record no longer counts it.
func TestSegmentsInFlightCannotEvadeTheQuota(t *testing.T) {
	token, large := Token{1}, make([]byte, fileframe.SegmentSize)
	create := fileframe.Request{Op: fileframe.Create, File: token, Size: 1}
	finish := fileframe.Request{Op: fileframe.Finish, File: token, Size: 1}
	erase := fileframe.Request{Op: fileframe.Erase, File: token}
	for name, c := range map[string]struct {
		index    int64
		requests []fileframe.Request
		hangUp   bool
		onList   bool // the segment lands between FINISH's listing and its change of the record
	}{
		"replaces the last segment": {requests: []fileframe.Request{finish}},
		"erased and created again":  {requests: []fileframe.Request{erase, create}},
		"erased, and hung up":       {index: 1, requests: []fileframe.Request{erase}, hangUp: true},
		"finished, and hung up":     {index: 1, requests: []fileframe.Request{finish}, hangUp: true},
		"lands during FINISH":       {index: 1, requests: []fileframe.Request{finish}, onList: true},
	} {
		t.Run(name, func(t *testing.T) {
			var land func()
			inWorld(t, func(w *world) {
				landed := make(chan struct{})
				land = sync.OnceFunc(func() { close(landed); time.Sleep(time.Second) })
				store := slowStore{w.store, func(size int) {
					if size == len(large) {
						<-landed
					}
				}, func() {
					if c.onList {
						land()
					}
				}}
				w.configure = func(s *relay.Server) { s.Files = store }
			}, func(w *world) {
				ann, other := w.person(1), w.person(1)
				require.NoError(w, ann.ask(create))
				go func() { _ = other.storeSegment(token, c.index, large) }()
				time.Sleep(time.Second)
				require.NoError(w, ann.storeSegment(token, 0, []byte{1}))
				for _, r := range c.requests {
					_ = ann.ask(r)
					synctest.Wait()
				}
				if c.hangUp {
					other.Close()
					synctest.Wait()
				}
				land()
				for _, name := range w.segments() {
					assert.ErrorIs(w, w.store.Get(w.Context(), name, 0, make([]byte, 2)), io.ErrUnexpectedEOF, name)
				}
			})
		})
	}
}

func TestOnlyItsUploadMakesAFileALink(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann := w.person(1)
		isLink := func(token Token) bool {
			_, err := host.OfServer(w.server.Load()).Files.LinkSize(w.Context(), fileref.IDOf(token))
			return err == nil
		}
		ref, err := Put(w.Context(), ann.Client, stream(nil), &Options{Link: true})
		require.NoError(w, err)
		assert.False(w, isLink(ref.Token()), "a relay without the feature gets a plain FINISH")
		require.NoError(w, ann.ask(fileframe.Request{Op: fileframe.FinishLink, File: ref.Token(), Size: fileframe.SealedSize(0)}))
		assert.False(w, isLink(ref.Token()), "a complete file cannot become a link")

		token := Token{1}
		upload := func(finish fileframe.Op) {
			require.NoError(w, ann.ask(fileframe.Request{Op: fileframe.Create, File: token}))
			require.NoError(w, ann.storeSegment(token, 0, []byte("sealed")))
			assert.False(w, isLink(token), "it is unfinished")
			require.NoError(w, ann.ask(fileframe.Request{Op: finish, File: token, Size: 6, TTL: 100}))
		}
		upload(fileframe.FinishLink)
		w.restart(0)
		assert.True(w, isLink(token))

		// An older release in the same cluster reads the record, and deletes it without its mark.
		id := fileref.IDOf(token)
		record, _, err := w.state.Get(w.Context(), "files", string(id[:]))
		require.NoError(w, err)
		assert.Equal(w, []byte{1, 2}, record[:2])
		assert.Len(w, record, 34)
		require.NoError(w, w.state.Delete(w.Context(), "files", string(id[:])))
		ann = w.person(1)
		upload(fileframe.Finish)
		assert.False(w, isLink(token), "the mark was that of an earlier file")

		require.NoError(w, w.state.Delete(w.Context(), "files", string(id[:])))
		w.restart(0)
		_, isMarked, err := w.state.Get(w.Context(), "file-links", string(id[:]))
		require.NoError(w, err)
		assert.False(w, isMarked, "the sweep deletes it")
	})
}
