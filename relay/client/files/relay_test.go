package files

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// The tests in this file are about the relay's side.

func TestLongLifetime(t *testing.T) {
	const year = 365 * day
	inWorld(t, func(w *world) { w.limits.FileTTL = 100 * year }, func(w *world) {
		ann, content := w.person(1), w.content(100)
		said, err := ann.Capabilities(w.Context())
		require.NoError(w, err)
		assert.EqualValues(w, 100*year/time.Second, said.Limits.FileSeconds)
		ref, err := Put(w.Context(), ann.Client, bytes.NewReader(content), nil)
		require.NoError(w, err)
		assert.WithinDuration(w, time.Now().Add(100*year), ref.Expires(), time.Second)
		w.restart(99 * year)
		w.person(2).expect(ref, content)
	})
}

func TestExpiry(t *testing.T) {
	inWorld(t, func(w *world) { w.limits.FileTTL = 10 * day }, func(w *world) {
		ann, content := w.person(1), w.content(mib+1)
		put := func(ttl time.Duration) Ref {
			ref, err := Put(w.Context(), ann.Client, bytes.NewReader(content), &Options{TTL: ttl})
			require.NoError(w, err)
			return ref
		}
		short, long, capped := put(90*time.Second), put(0), put(100*day)
		assert.WithinDuration(w, time.Now().Add(90*time.Second), short.Expires(), time.Second)
		assert.WithinDuration(w, time.Now().Add(10*day), long.Expires(), time.Second)
		assert.Equal(w, long.Expires(), capped.Expires())

		time.Sleep(89 * time.Second)
		ann.expect(short, content)
		time.Sleep(2 * time.Second)
		_, err := ann.tryGet(short)
		assert.ErrorIs(w, err, ErrNotFound)
		time.Sleep(time.Minute)
		assert.Len(w, w.segments(), 4)

		w.restart(9 * day)
		w.person(2).expect(long, content)
		w.restart(day)
		assert.Empty(w, w.segments())
		assert.Zero(w, w.records())
	})
}

func TestErase(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann, bob := w.person(1), w.person(2)
		ref, other := ann.put(w.content(2*mib)), ann.put([]byte("other"))
		assert.ErrorIs(w, Erase(w.Context(), bob.Client, Token(ref.ref.ID)), ErrNotFound, "readers know the id")
		f, err := Open(w.Context(), bob.Client, ref)
		require.NoError(w, err)
		defer f.Close()

		require.NoError(w, Erase(w.Context(), bob.Client, ref.Token()))
		require.NoError(w, Erase(w.Context(), ann.Client, ref.Token()))
		_, err = io.ReadAll(f)
		assert.ErrorIs(w, err, ErrNotFound)
		assert.ErrorContains(w, err, "expired or was erased")
		assert.Len(w, w.segments(), 1)
		bob.expect(other, []byte("other"))
	})
}

// countingReader counts what has been read from it.
type countingReader struct {
	io.ReadSeeker
	read int
}

func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.ReadSeeker.Read(p)
	r.read += n
	return n, err
}

func TestLimitsRefuseAtOnce(t *testing.T) {
	testenv.Medium(t)
	for name, c := range map[string]struct {
		prepare     func(*world)
		code        frame.Code
		text, limit string
	}{
		"file":  {func(w *world) { w.limits.FileBytes = 4 * mib }, frame.CodeTooLarge, "up to 4 MiB", "FileBytes"},
		"total": {func(w *world) { w.limits.FileStoreBytes, w.limits.Unmetered = 4*mib+mib/4, true }, frame.CodeStorageFull, "file-store-bytes", "FileStoreBytes"},
		"share": {func(w *world) { w.limits.FileStoreBytes = 13 * mib }, frame.CodeQuota, "your network address", "FileSourceSpace"},
	} {
		t.Run(name, func(t *testing.T) {
			hits := make(chan string, 100)
			inWorld(t, func(w *world) {
				c.prepare(w)
				w.configure = func(s *relay.Server) { s.OnLimit = func(_, limit string) { hits <- limit } }
			}, func(w *world) {
				ann, content := w.person(1), w.content(5*mib)
				known := &countingReader{ReadSeeker: bytes.NewReader(content)}
				for _, r := range []io.Reader{known, stream(content)} {
					_, err := Put(w.Context(), ann.Client, r, nil)
					requireRefusal(w, err, c.code, c.text)
					assert.Empty(w, w.segments())
					assert.Zero(w, w.records())
				}
				assert.Less(w, known.read, 2*mib)
				assert.Equal(w, c.limit, <-hits)
				_, err := Put(w.Context(), ann.Client, stream(content[:4*mib]), nil)
				assert.NoError(w, err, "what fits is accepted, also if its size is unknown")
			})
		})
	}
}

func TestFullDisk(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann := w.person(0)
		w.store.free.Store(4 * mib)
		_, err := ann.tryPut(w.content(2 * mib))
		requireRefusal(w, err, frame.CodeStorageFull, "disk space") // files get half
		ann.put(w.content(mib))

		w.store.setFault(func(context.Context) error { return blob.ErrFull })
		_, err = ann.tryPut([]byte("hello"))
		requireRefusal(w, err, frame.CodeStorageFull, "disk is full")
		assert.Equal(w, 1, w.records())
	})
}

func TestOneSourceCannotFillTheRoom(t *testing.T) {
	inWorld(t, func(w *world) { w.limits.FileStoreBytes = 9 * mib }, func(w *world) {
		fill := func(p *person) (refs []Ref) {
			for {
				ref, err := p.tryPut(w.content(200_000))
				if err != nil {
					requireRefusal(w, err, frame.CodeQuota, "share")
					return refs
				}
				refs = append(refs, ref)
			}
		}
		first := fill(w.person(1))
		assert.Len(w, first, 14) // a third
		assert.Empty(w, fill(w.person(1)), "another key does not help")
		w.restart(time.Hour)
		again := w.person(1)
		assert.Empty(w, fill(again), "nor does a restart")
		for _, ref := range first[:2] {
			require.NoError(w, Erase(w.Context(), again.Client, ref.Token()))
		}
		assert.Len(w, fill(again), 2, "but erasing does")
		assert.Len(w, fill(w.person(2)), 9)
		assert.Len(w, fill(w.person(3)), 6)
	})
}

func TestStoreOutage(t *testing.T) {
	testenv.Medium(t)
	down := func(context.Context) error { return errors.New("connection refused by 10.1.2.3") }
	for name, fault := range map[string]func(context.Context) error{"down": down, "hanging": hang} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, nil, func(w *world) {
				ann, content := w.person(1), w.content(3*mib)
				ref := ann.put(content)
				transfer := func() (putErr, getErr error) {
					var both sync.WaitGroup
					both.Go(func() { _, putErr = ann.tryPut(content) })
					both.Go(func() { _, getErr = ann.tryGet(ref) })
					time.Sleep(5 * time.Second)
					assert.Less(w, ann.roundTrip(), time.Millisecond, "the connection's other traffic goes on")
					both.Wait()
					return putErr, getErr
				}

				w.store.setFault(fault)
				time.AfterFunc(20*time.Second, func() { w.store.setFault(nil) })
				assert.NoError(w, errors.Join(transfer()))

				w.store.setFault(fault)
				began := time.Now()
				putErr, getErr := transfer()
				assert.Less(w, time.Since(began), 2*time.Minute)
				requireRefusal(w, putErr, frame.CodeInternal, "cannot access its file store")
				requireRefusal(w, getErr, frame.CodeInternal, "cannot access its file store")
				assert.NotContains(w, putErr.Error(), "10.1.2.3")
			})
		})
	}
}

func TestPutFailsIfTheRelayLosesASegment(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann := w.person(1)
		r, pipe := io.Pipe()
		go func() {
			_, _ = pipe.Write(w.content(3 * mib))
			assert.NoError(w, w.store.Delete(w.Context(), w.segments()[:1]))
			pipe.Close()
		}()
		_, err := Put(w.Context(), ann.Client, r, nil)
		assert.ErrorContains(w, err, "upload the file again")
	})
}

func TestSweep(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann := w.person(1)
		kept := ann.put([]byte("kept"))
		backup := w.copyOfState()
		later := ann.put([]byte("later"))

		ann.network.Set(relaytest.Faults{Bandwidth: mib}, relaytest.Faults{})
		time.AfterFunc(1500*time.Millisecond, func() { ann.Close() })
		_, err := ann.tryPut(w.content(3 * mib))
		require.Error(w, err)
		w.restart(22 * time.Hour)
		assert.Len(w, w.segments(), 3)
		w.restart(2 * time.Hour)
		assert.Len(w, w.segments(), 2, "the abandoned upload is gone")

		original := w.state
		w.state = inbox.NewMemoryState(nil)
		w.restart(0)
		w.person(1).put([]byte("of another relay, or after the database was lost"))
		w.restart(0)
		w.state = original
		w.restart(0)
		w.person(1).expect(later, []byte("later"))

		w.state = backup
		w.restart(0)
		assert.Len(w, w.segments(), 1, "a segment without a record is gone")
		w.person(1).expect(kept, []byte("kept"))
	})
}

// A trial restore runs beside the original, whose later files it does not know.
func TestCopyOfTheDatabaseLeavesABucketAlone(t *testing.T) {
	inWorld(t, func(w *world) {
		w.configure = func(s *relay.Server) { s.Files = struct{ blob.Store }{w.store} } // like a bucket, it is no blob.Gauge
	}, func(w *world) {
		ann := w.person(1)
		erased := ann.put([]byte("erased"))
		segment := w.segments()[0]
		require.NoError(w, Erase(w.Context(), ann.Client, erased.Token()))
		backup := w.copyOfState()
		later := ann.put([]byte("later"))
		require.NoError(w, w.store.Put(w.Context(), segment, []byte("was under way during a crash")))

		original := w.state
		w.state = backup
		w.restart(0)
		assert.NotContains(w, w.segments(), segment, "the segments of an erased file are still deleted")
		w.state = original
		w.restart(0)
		w.person(1).expect(later, []byte("later"))
	})
}

func (w *world) copyOfState() inbox.State {
	synctest.Wait()
	backup := inbox.NewMemoryState(nil)
	for _, bucket := range []string{"files", "file-folder"} {
		for item := range w.state.Range(w.Context(), bucket, "") {
			require.NoError(w, backup.Put(w.Context(), bucket, item.Key, item.Value))
		}
	}
	return backup
}

func TestUnreadableRecordsAreKept(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ref := w.person(1).put([]byte("hello"))
		require.NoError(w, w.state.Put(w.Context(), "files", string(ref.ref.ID[:]), []byte{2, 0}))
		w.restart(100 * day)
		assert.Len(w, w.segments(), 1)
		assert.Equal(w, 1, w.records())
		w.person(1).put([]byte("others still work"))
	})
}

func TestPermissionsAndPolicy(t *testing.T) {
	var permit relay.Permit
	var sizes []int
	var refuse error
	inWorld(t, func(w *world) {
		w.configure = func(s *relay.Server) {
			s.Authenticate = func(context.Context, relay.Credentials) (relay.Permit, error) { return permit, nil }
			s.Policy.Join = func(context.Context, relay.JoinInfo) error { return refuse }
			s.Policy.Publish = func(_ context.Context, i relay.SendInfo) error {
				assert.Equal(w, relay.RealmFile, i.To.Realm)
				sizes = append(sizes, i.Size)
				return refuse
			}
		}
	}, func(w *world) {
		ref := w.person(1).put(nil)
		assert.Equal(w, []int{1040, 1040}, sizes)
		try := func() (allowed [3]bool) {
			p := w.person(1)
			_, getErr := p.tryGet(ref)
			own, putErr := p.tryPut(nil)
			if putErr != nil {
				own = ref
			}
			for i, err := range []error{getErr, putErr, Erase(w.Context(), p.Client, own.Token())} {
				if allowed[i] = err == nil; err != nil {
					requireRefusal(w, err, frame.CodeDenied, "")
				}
			}
			return allowed
		}
		for want, permits := range map[[3]bool][]relay.Permit{
			{true, true, true}:    {{}, {Topics: new(relay.TopicPermissions), Files: &relay.FilePermissions{Read: true, Write: true}}},
			{true, false, false}:  {{Files: &relay.FilePermissions{Read: true}}},
			{false, true, true}:   {{Files: &relay.FilePermissions{Write: true}}},
			{false, false, false}: {{Topics: new(relay.TopicPermissions)}, {Logs: &relay.LogPermissions{Read: true}}},
		} {
			for _, permit = range permits {
				assert.Equal(w, want, try(), permit)
			}
		}
		permit, refuse = relay.Permit{}, &relay.Refusal{Code: relay.CodeDenied}
		assert.Equal(w, [3]bool{}, try())
	})
}

func TestCluster(t *testing.T) {
	testenv.Medium(t)
	var db *clustertest.Database
	var node *clustertest.Node
	inWorld(t, func(w *world) {
		db, w.limits.FileStoreBytes = clustertest.New(), 15*mib
		w.configure = func(s *relay.Server) {
			node = db.Node()
			s.Cluster = node
		}
	}, func(w *world) {
		ann, content := w.person(1), w.content(4*mib)
		link := relaytest.Faults{Bandwidth: mib}
		ann.network.Set(link, link)
		failOver := func() {
			time.Sleep(2500 * time.Millisecond)
			lost := node
			w.start()
			lost.Disconnect()
		}
		var trouble sync.WaitGroup
		trouble.Go(failOver)
		ref := ann.put(content)
		trouble.Wait()
		trouble.Go(failOver)
		ann.expect(ref, content)
		trouble.Wait()

		w.start()
		elsewhere := w.person(1)
		_, err := elsewhere.tryPut(content)
		requireRefusal(w, err, frame.CodeQuota, "share")
		require.NoError(w, Erase(w.Context(), ann.Client, ref.Token()))
		_, err = elsewhere.tryGet(ref)
		assert.ErrorIs(w, err, ErrNotFound)
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		elsewhere.put(content)
	})
}

func TestShareHoldsAcrossNodes(t *testing.T) {
	inWorld(t, func(w *world) {
		db := clustertest.New()
		w.limits.FileStoreBytes = 9 * mib
		w.configure = func(s *relay.Server) { s.Cluster = db.Node() }
	}, func(w *world) {
		var atNodes []*person
		for range 4 {
			w.start()
			p := w.person(1)
			p.put(nil) // the node has now counted the files
			atNodes = append(atNodes, p)
		}
		stored := 0
		for _, p := range atNodes {
			for _, err := p.tryPut(make([]byte, 100_000)); err == nil; _, err = p.tryPut(make([]byte, 100_000)) {
				stored += 100_000
			}
		}
		assert.InDelta(w, 3*mib, stored, mib/2)
	})
}
