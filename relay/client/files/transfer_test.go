package files

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"io"
	"io/fs"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

var hexOf = hex.EncodeToString

func TestRoundTrip(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann, bob := w.person(1), w.person(2)
		const chunk, segment = fileframe.ChunkSize - fileframe.HeaderSize, mib - fileframe.HeaderSize
		for _, size := range []int{0, 1, chunk - 1, chunk, chunk + 1, segment - 1, segment, segment + 1, 2*mib - 5000, 4*mib + 1} {
			content := w.content(size)
			for _, r := range []io.Reader{bytes.NewReader(content), iotest.DataErrReader(stream(content))} {
				ref, err := Put(w.Context(), ann.Client, r, &Options{Name: "é.jpg", Type: "image/jpeg"})
				require.NoError(w, err, size)
				parsed, err := ParseRef(ref.String())
				require.NoError(w, err)
				f, err := Open(w.Context(), bob.Client, parsed)
				require.NoError(w, err, size)
				assert.Equal(w, []any{"é.jpg", "image/jpeg", int64(size)}, []any{f.Name, f.Type, f.Size})
				got, err := io.ReadAll(f)
				require.NoError(w, err, size)
				require.True(w, bytes.Equal(content, got), size)
				f.Close()
			}
		}
	})
}

func TestTokenStaysOutOfTheText(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann := w.person(1)
		ref := ann.put([]byte("hello"))
		text, err := json.Marshal(ref)
		require.NoError(w, err)
		var decoded Ref
		require.NoError(w, json.Unmarshal(text, &decoded))
		assert.Zero(w, decoded.Token())
		assert.ErrorContains(w, Erase(w.Context(), ann.Client, decoded.Token()), "has no token")

		once, err := ParseRef(" https://relay.example/file/#" + ref.StringWithToken() + "\r\n")
		require.NoError(w, err)
		assert.Equal(w, ref, once)
		token, err := ParseToken(strings.ToUpper(ref.Token().String()))
		require.NoError(w, err)
		assert.Equal(w, ref.Token(), token)
	})
}

func TestTransfersSurviveCutsAndRestarts(t *testing.T) {
	testenv.Medium(t)
	inWorld(t, nil, func(w *world) {
		ann, content := w.person(1), w.content(6*mib)
		link := relaytest.Faults{Bandwidth: 2 * mib, Delay: 20 * time.Millisecond}
		ann.network.Set(link, link)
		ctx, stop := context.WithCancel(w.Context())
		var trouble sync.WaitGroup
		interruptions := 0
		trouble.Go(func() {
			for ; ; interruptions++ {
				select {
				case <-time.After(1500 * time.Millisecond):
				case <-ctx.Done():
					return
				}
				if old := w.server.Load(); interruptions%2 == 0 {
					_ = old.Close()
					w.start()
				} else {
					ann.network.Cut()
				}
			}
		})
		ann.expect(ann.put(content), content)
		stop()
		trouble.Wait()
		assert.Greater(w, interruptions, 3)
	})
}

func TestTransfersLeaveRoomOnASlowLink(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann := w.person(1)
		const bandwidth, files, size = 250_000, 3, 3 * mib / 2 // 2 Mbit/s
		link := relaytest.Faults{Bandwidth: bandwidth, Delay: 25 * time.Millisecond, Buffer: 8 * mib}
		ann.network.Set(link, link)
		for range 100 { // these never fill the window, and must not enlarge it
			ann.put(w.content(10_000))
		}
		content, refs := w.content(size), make([]Ref, files)
		for name, transfer := range []func(int){func(i int) { refs[i] = ann.put(content) }, func(i int) { ann.expect(refs[i], content) }} {
			var transfers sync.WaitGroup
			for i := range files {
				transfers.Go(func() { transfer(i) })
			}
			began, took := time.Now(), make(chan time.Duration, 1)
			go func() { transfers.Wait(); took <- time.Since(began) }()
			var slowest time.Duration
			for len(took) == 0 {
				slowest = max(slowest, ann.roundTrip())
				time.Sleep(100 * time.Millisecond)
			}
			usage := float64(files*size) / bandwidth / (<-took).Seconds()
			assert.Less(w, slowest, 900*time.Millisecond, name)
			assert.Greater(w, usage, 0.8, name)
		}
	})
}

func TestSlowDownloadAdvancesSteadily(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ref, bob := w.person(1).put(w.content(mib)), w.person(2)
		link := relaytest.Faults{Bandwidth: fileframe.ChunkSize}
		bob.network.Set(link, link)
		f, err := Open(w.Context(), bob.Client, ref)
		require.NoError(w, err)
		defer f.Close()
		for chunk := range mib / fileframe.ChunkSize {
			began := time.Now()
			_, err := f.Read(make([]byte, fileframe.ChunkSize))
			require.NoError(w, err)
			require.Less(w, time.Since(began), 2500*time.Millisecond, "chunk %d, at one a second", chunk)
		}
	})
}

func TestTransfersFillALongLink(t *testing.T) {
	testenv.Medium(t)
	inWorld(t, nil, func(w *world) {
		ann, content := w.person(1), w.content(24*mib)
		link := relaytest.Faults{Bandwidth: 8 * mib, Delay: 50 * time.Millisecond, Buffer: 8 * mib}
		ann.network.Set(link, link)
		began := time.Now()
		ref := ann.put(content)
		assert.Less(w, time.Since(began), 5*time.Second)
		began = time.Now()
		ann.expect(ref, content)
		assert.Less(w, time.Since(began), 5*time.Second)
	})
}

func TestManyTransfersShareLittleMemory(t *testing.T) {
	testenv.Medium(t)
	inWorld(t, func(w *world) { w.limits.TransitBytes = 8 * mib }, func(w *world) {
		var all sync.WaitGroup
		for host := range byte(3) {
			p := w.person(1 + host/2)
			for i := range 40 {
				content := w.content([]int{mib + 5, 300, 300, 100_000, 300, 300, 300, 300, 300, 300}[i%10])
				all.Go(func() { p.expect(p.put(content), content) })
			}
		}
		all.Wait()
	})
}

// Each of these clients is too slow to keep memory that another waits for, and there is not enough for all.
func TestSlowUploadsDoNotDisplaceEachOtherForever(t *testing.T) {
	inWorld(t, func(w *world) { w.limits.TransitBytes = 2 * mib }, func(w *world) {
		ctx, cancel := context.WithTimeout(w.Context(), time.Hour)
		defer cancel()
		var all sync.WaitGroup
		for host := range byte(4) {
			p, content := w.person(1+host), w.content(300_000)
			p.network.Set(relaytest.Faults{Bandwidth: 2000}, relaytest.Faults{})
			all.Go(func() {
				_, err := Put(ctx, p.Client, bytes.NewReader(content), nil)
				assert.NoError(w, err)
			})
		}
		all.Wait()
	})
}

// The window then holds minutes of DATA, so the relay gives up on segments whose DATA waits behind that.
func TestUploadSurvivesALinkThatTurnsSlow(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann, link := w.person(1), relaytest.Faults{Bandwidth: 8 * mib, Delay: 50 * time.Millisecond, Buffer: 4 * mib}
		ann.network.Set(link, link)
		link.Bandwidth = 4000
		time.AfterFunc(900*time.Millisecond, func() { ann.network.Set(link, link) })
		ctx, cancel := context.WithTimeout(w.Context(), 2*time.Hour)
		defer cancel()
		_, err := Put(ctx, ann.Client, bytes.NewReader(w.content(8*mib)), nil)
		assert.NoError(w, err)
	})
}

func TestResume(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann, content := w.person(1), w.content(2*mib-fileframe.HeaderSize)
		ref := ann.put(content)
		resume := func(kept []byte) ([]byte, error) {
			f, err := Open(w.Context(), ann.Client, ref)
			require.NoError(w, err)
			defer f.Close()
			used, err := f.Resume(bytes.NewReader(kept))
			require.NoError(w, err)
			assert.GreaterOrEqual(w, used, int64(min(len(kept), len(content))-fileframe.ChunkSize))
			rest, err := io.ReadAll(f)
			return append(kept[:used:used], rest...), err
		}
		for _, kept := range [][]byte{nil, content[:100], content[:mib+7], content, append(content[:len(content):len(content)], 1, 2)} {
			got, err := resume(kept)
			require.NoError(w, err, len(kept))
			require.True(w, bytes.Equal(content, got), len(kept))
		}
		damaged := bytes.Clone(content[:mib])
		damaged[70_000]++
		_, err := resume(damaged)
		assert.ErrorIs(w, err, ErrDamaged)
	})
}

func TestFailedPutLeavesNothing(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann, content := w.person(1), w.content(3*mib)
		put := func(ctx context.Context, r io.Reader, o *Options) error {
			_, err := Put(ctx, ann.Client, r, o)
			assert.Empty(w, w.segments())
			assert.Zero(w, w.records())
			return err
		}
		assert.ErrorIs(w, put(w.Context(), io.MultiReader(stream(content), iotest.ErrReader(io.ErrUnexpectedEOF)), nil), io.ErrUnexpectedEOF)
		assert.ErrorContains(w, put(w.Context(), stream(content), &Options{Size: 3*mib + 1}), "expected 3145729 bytes")
		assert.ErrorContains(w, put(w.Context(), stream(content), &Options{Size: 3*mib - 1}), "expected 3145727 bytes")
		assert.ErrorContains(w, put(w.Context(), stream(content), &Options{Name: strings.Repeat("a", 766)}), "765")

		ann.network.Set(relaytest.Faults{Bandwidth: mib}, relaytest.Faults{})
		ctx, cancel := context.WithTimeout(w.Context(), 1500*time.Millisecond)
		defer cancel()
		assert.ErrorIs(w, put(ctx, stream(content), nil), context.DeadlineExceeded)
	})
}

func TestCloseEndsAWaitingRead(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann := w.person(1)
		f, err := Open(w.Context(), ann.Client, ann.put(w.content(mib)))
		require.NoError(w, err)
		w.store.setFault(hang)
		time.AfterFunc(time.Second, func() { f.Close() })
		_, err = io.ReadAll(f)
		assert.ErrorIs(w, err, fs.ErrClosed)
	})
}

func TestAlteredFilesAreRefused(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ann, content := w.person(1), w.content(mib/2)
		ref := ann.put(content)
		name, stored := w.segments()[0], make([]byte, fileframe.SealedSize(ref.Size()))
		require.NoError(w, w.store.Get(w.Context(), name, 0, stored))
		assert.NotContains(w, string(stored), string(content[:16]))
		const chunk = fileframe.SealedChunkSize
		for what, alter := range map[string]func(b []byte){
			"changed":   func(b []byte) { b[w.random.IntN(len(b))]++ },
			"padding":   func(b []byte) { b[len(b)-20]++ },
			"dropped":   func(b []byte) { copy(b[chunk:], b[2*chunk:]) },
			"reordered": func(b []byte) { copy(b[chunk:2*chunk], stored[2*chunk:]); copy(b[2*chunk:3*chunk], stored[chunk:]) },
		} {
			altered := bytes.Clone(stored)
			alter(altered)
			require.NoError(w, w.store.Put(w.Context(), name, altered))
			got, err := ann.tryGet(ref)
			assert.ErrorIs(w, err, ErrDamaged, what)
			assert.Less(w, len(got), len(content), what)
		}
		require.NoError(w, w.store.Put(w.Context(), name, stored))

		// An uploader can seal any content under the key, but not with the same hash.
		for what, lie := range map[string]func(*Ref){
			"hash":    func(r *Ref) { r.ref.Hash[0]++ },
			"shorter": func(r *Ref) { r.ref.Size = 4*fileframe.ChunkSize - fileframe.HeaderSize },
			"longer":  func(r *Ref) { r.ref.Size = fileframe.MaxSize },
		} {
			other := ref
			lie(&other)
			got, err := ann.tryGet(other)
			assert.ErrorIs(w, err, ErrDamaged, what)
			assert.Less(w, int64(len(got)), other.Size(), what)
		}

		require.NoError(w, w.store.Delete(w.Context(), []string{name}))
		_, err := ann.tryGet(ref)
		assert.ErrorIs(w, err, ErrNotFound)
		assert.ErrorContains(w, err, "lost a part")
	})
}

func TestWrongRelays(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ref := w.person(1).put(nil)
		elsewhere := ref
		elsewhere.ref.Relay[0]++
		_, err := w.person(1).tryGet(elsewhere)
		assert.ErrorIs(w, err, ErrOtherRelay)

		w.dialect.NoFiles = true
		bob := w.person(2)
		_, getErr := bob.tryGet(ref)
		_, putErr := bob.tryPut(nil)
		for _, err := range []error{getErr, putErr, Erase(w.Context(), bob.Client, ref.Token())} {
			assert.ErrorIs(w, err, ErrUnsupported)
			assert.ErrorContains(w, err, "files are turned off")
		}
	})
}

func FuzzHeader(f *testing.F) {
	header, _ := encodeHeader("a.txt", "text/plain")
	f.Add(header)
	f.Add([]byte{2, 253})
	f.Fuzz(func(t *testing.T, b []byte) {
		var header [fileframe.HeaderSize]byte
		copy(header[:], b)
		name, mediaType, err := decodeHeader(&header)
		if err != nil || strings.Contains(name+mediaType, "\uFFFD") {
			return
		}
		again, err := encodeHeader(name, mediaType)
		require.NoError(t, err)
		used := 3 + len(name) + len(mediaType)
		assert.Equal(t, header[:used], again[:used])
	})
}

func TestSlowUploadsDoNotHoldUpOthers(t *testing.T) {
	testenv.Medium(t)
	for name, hostOf := range map[string]func(int) byte{"one address": func(int) byte { return 1 }, "many": func(i int) byte { return byte(1 + i) }} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) { w.limits.TransitBytes = 16 * mib }, func(w *world) {
				content, slow := w.content(mib-fileframe.HeaderSize), relaytest.Faults{Bandwidth: 16_000}
				var uploads sync.WaitGroup
				for i := range 10 {
					p := w.person(hostOf(i))
					p.network.Set(slow, slow)
					uploads.Go(func() { p.put(content) })
				}
				time.Sleep(15 * time.Second)
				fast, phone, began := w.person(1), w.person(1), time.Now()
				fast.put(content)
				assert.Less(w, time.Since(began), time.Second)
				phone.network.Set(slow, slow)
				phone.put(content[:80_000])
				assert.Less(w, time.Since(began), 10*time.Second)
				uploads.Wait()
			})
		})
	}
}
