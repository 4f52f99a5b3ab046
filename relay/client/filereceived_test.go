package client

import (
	"bytes"
	"context"
	"encoding/binary"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// receivedFiles returns the names that a loop gets within a minute, and its error.
func receivedFiles(ctx context.Context, c *Client) (names []string, last error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for file, err := range c.ReceivedFiles(ctx) {
		if last = err; err == nil {
			names = append(names, filepath.Base(file.Path))
		}
	}
	return names, last
}

func TestStrangersFilesDoNotStopTheReceiver(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		carol := r.receiver(testenv.NumberedIdentity(1), func(b *fileReceiver) {
			b.policy.Accept = SaveTo(b.dir, SaveLimits{Size: 10})
		})
		alice, stranger := r.client(testenv.NumberedIdentity(2), nil), r.client(testenv.NumberedIdentity(3), nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		require.NoError(t, alice.SendFile(ctx, carol.Key(), source("first", content(10))))

		for file, err := range carol.ReceivedFiles(ctx) {
			require.NoError(t, err)
			assert.Equal(t, alice.Key(), file.From)
			assert.Equal(t, filepath.Join(carol.dir, "first"), file.Path)
			for i := range 3 {
				require.NoError(t, stranger.SendFile(ctx, carol.Key(), source(strconv.Itoa(i), content(10))))
				require.ErrorIs(t, stranger.SendFile(ctx, carol.Key(), source("large", content(11))), ErrFileLimit)
			}
			break
		}
		require.NoError(t, alice.SendFile(ctx, carol.Key(), source("last", content(10))))
		names, err := receivedFiles(ctx, carol.Client)
		assert.Equal(t, []string{"0", "1", "2", "last"}, names)
		assert.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestReceivedFilesEnds(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, carol := r.client(testenv.NumberedIdentity(1), nil), r.receiver(testenv.NumberedIdentity(2), nil)
		_, err := receivedFiles(t.Context(), alice)
		assert.ErrorContains(t, err, "Config.Files")

		loops := make(chan []string)
		for range 2 {
			go func() {
				names, err := receivedFiles(t.Context(), carol.Client)
				assert.ErrorIs(t, err, ErrClosed)
				loops <- names
			}()
		}
		synctest.Wait()
		require.NoError(t, alice.SendFile(t.Context(), carol.Key(), source("a", nil)))
		synctest.Wait() // for the acknowledgement, without which the next Client would get it again
		require.NoError(t, carol.Close())
		assert.Equal(t, []string{"a"}, append(<-loops, <-loops...))

		carol.start()
		require.NoError(t, alice.SendFile(t.Context(), carol.Key(), source("b", nil)))
		require.NoError(t, carol.Close())
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		_, err = receivedFiles(cancelled, carol.Client)
		assert.ErrorIs(t, err, context.Canceled)
		names, err := receivedFiles(t.Context(), carol.Client)
		assert.Equal(t, []string{"b"}, names, "its sender was told that it has arrived")
		assert.ErrorIs(t, err, ErrClosed)
	})
}

func TestSavedFilesAreBounded(t *testing.T) {
	var logged bytes.Buffer
	s := newSavedFiles(slog.New(slog.NewTextHandler(&logged, nil)))
	for i := range int64(maxSavedFiles + 2) {
		s.add(FileEvent{Done: i})
	}
	assert.Len(t, s.queue, maxSavedFiles)
	assert.Empty(t, logged.String())
	first, _ := s.take()
	s.take()
	assert.EqualValues(t, 2, first.Done)
	assert.Regexp(t, "^.*files=2\n$", logged.String())
}

func TestSendFilePath(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, carol := r.client(testenv.NumberedIdentity(1), nil), r.receiver(testenv.NumberedIdentity(2), nil)
		dir := t.TempDir()
		for name, data := range map[string][]byte{"empty": nil, "photo.jpg": content(firstPart + 1)} {
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
			require.NoError(t, alice.SendFilePath(t.Context(), carol.Key(), filepath.Join(dir, name)))
			carol.has(name, data)
		}
		assert.ErrorContains(t, alice.SendFilePath(t.Context(), carol.Key(), dir), "is a directory")
		assert.ErrorIs(t, alice.SendFilePath(t.Context(), carol.Key(), filepath.Join(dir, "missing")), fs.ErrNotExist)
		assert.ErrorContains(t, alice.SendFilePath(t.Context(), carol.Key(), os.DevNull), "not a regular file")
		assert.ErrorIs(t, alice.SendFilePath(t.Context(), crypto.PublicKey{}, filepath.Join(dir, "empty")), crypto.ErrWeakKey)

		open, _ := filepath.Glob("/proc/self/fd/*") // only on Linux
		for _, fd := range open {
			path, _ := os.Readlink(fd)
			assert.NotContains(t, path, dir, "the file is still open")
		}
	})
}

func TestSendFilePathOfAChangingFile(t *testing.T) {
	before := content(firstPart + 10)
	for name, after := range map[string][]byte{
		"longer": append(bytes.Clone(before), 0), "shorter": before[:firstPart+1], "other": make([]byte, len(before)),
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				path := filepath.Join(t.TempDir(), "file")
				require.NoError(t, os.WriteFile(path, before, 0o600))
				alice, carol := r.client(testenv.NumberedIdentity(1), nil), r.receiver(testenv.NumberedIdentity(2), func(b *fileReceiver) {
					accept := b.policy.Accept
					b.policy.Accept = func(ctx context.Context, o FileOffer) (string, error) {
						assert.NoError(t, os.WriteFile(path, after, 0o600))
						return accept(ctx, o)
					}
				})
				assert.ErrorIs(t, alice.SendFilePath(t.Context(), carol.Key(), path), ErrFileChanged)
				synctest.Wait()
				assert.Empty(t, carol.saved())
			})
		})
	}
}

func TestFilesPassUnreadLetters(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		aliceID, carolID := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		alice, carol, stranger := r.client(aliceID, nil), r.receiver(carolID, nil), r.client(testenv.NumberedIdentity(3), nil)
		const unread = windowLetters + 20
		sendJobs(t, stranger, aliceID, 0, unread, 0, Clear())
		sendJobs(t, stranger, carolID, 0, unread, 0, Clear())
		time.Sleep(time.Minute)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, alice.SendFile(ctx, carol.Key(), source("a", content(2*part))))
		carol.has("a", content(2*part))
		for _, c := range []*Client{alice, carol.Client} {
			for n := range unread {
				require.EqualValues(t, n, binary.BigEndian.Uint32(next(t, c).Data))
			}
		}
	})
}

func TestSendFilePathTakesTurns(t *testing.T) {
	testenv.Medium(t)
	path := filepath.Join(t.TempDir(), "a")
	require.NoError(t, os.WriteFile(path, content(firstPart+1), 0o600))
	bubble(t, func(t *testing.T, r *rig) {
		alice, carol := r.client(testenv.NumberedIdentity(1), nil), r.receiver(testenv.NumberedIdentity(2), nil)
		var senders sync.WaitGroup
		for range 20 {
			senders.Go(func() { assert.NoError(t, alice.SendFilePath(t.Context(), carol.Key(), path)) })
		}
		senders.Wait()
		names, _ := receivedFiles(t.Context(), carol.Client)
		assert.Len(t, names, 20)
		assert.Empty(t, alice.turns.to)
	})
}
