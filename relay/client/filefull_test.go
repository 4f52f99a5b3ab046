package client

import (
	"context"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// smallDisk limits each incoming file to the returned number of bytes, at first to four parts. Unless
// predictable, that shows only when a write fails.
func smallDisk(t *testing.T, predictable bool) *atomic.Int64 {
	var room atomic.Int64
	room.Store(4 * part)
	free, write := transfer.FreeSpace, transfer.WriteFile
	t.Cleanup(func() { transfer.FreeSpace, transfer.WriteFile = free, write })
	transfer.FreeSpace = func(string) (int64, bool) { return room.Load(), predictable }
	transfer.WriteFile = func(f *os.File, b []byte) (int, error) {
		if info, err := f.Stat(); err != nil || info.Size()+int64(len(b)) > room.Load() {
			n, _ := f.Write(b[:100])
			return n, &os.PathError{Op: "write", Path: f.Name(), Err: syscall.ENOSPC}
		}
		return f.Write(b)
	}
	return &room
}

func TestFullDiskWithSenderPresent(t *testing.T) {
	testenv.Medium(t)
	for predictable, cause := range map[bool]error{false: syscall.ENOSPC, true: ErrFileDiskFull} {
		room := smallDisk(t, predictable)
		bubble(t, func(t *testing.T, r *rig) {
			a, b := r.client(testenv.NumberedIdentity(1), secondary), r.receiver(testenv.NumberedIdentity(2), nil)
			data := content(9 * part)
			orStore := func() error {
				_, err := a.SendOrStoreFile(t.Context(), b.id.Public(), source("f", data))
				return err
			}
			for _, send := range []func() error{orStore, func() error { return a.SendFile(t.Context(), b.id.Public(), source("f", data)) }} {
				require.ErrorIs(t, send(), ErrFileDiskFull)
				time.Sleep(time.Minute)
				e, _ := b.last()
				require.ErrorIs(t, e.Err, cause)
				require.Empty(t, b.saved())
				require.Zero(t, r.inboxLen(b.id))
			}
			for _, e := range b.events {
				require.NotErrorIs(t, e.Err, ErrLater)
			}
			room.Store(1 << 30)
			require.NoError(t, orStore())
			b.has("f", data)
		})
	}
}

func TestFullDiskWithStoredFile(t *testing.T) {
	testenv.Medium(t)
	for _, predictable := range []bool{false, true} {
		room := smallDisk(t, predictable)
		bubble(t, func(t *testing.T, r *rig) {
			bob, data := testenv.NumberedIdentity(2), content(9*part)
			r.storeFile(bob, data)
			b := r.receiver(bob, nil)
			time.Sleep(time.Second)
			e, _ := b.last()
			require.ErrorIs(t, e.Err, ErrLater)
			dials := r.dialled()
			time.Sleep(time.Minute)
			require.Equal(t, dials, r.dialled())

			room.Store(1 << 30)
			if predictable {
				require.Empty(t, b.saved())
			} else {
				require.NoError(t, b.Close())
				b.start()
			}
			time.Sleep(time.Minute)
			b.has("f", data)
			require.Equal(t, 1, r.inboxLen(bob), "only the letter behind the file")
		})
	}
}

func TestDiscardUnsaved(t *testing.T) {
	smallDisk(t, false)
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		r.storeFile(bob, content(9*part))
		b := r.receiver(bob, func(b *fileReceiver) { b.policy.DiscardUnsaved = true })
		next(t, b.Client)
		time.Sleep(time.Minute)
		require.Empty(t, b.saved())
		require.Zero(t, r.inboxLen(bob))
	})
}

func TestSenderLearnsOnlyTheKindOfRefusal(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		for refusal, want := range map[error]error{
			ErrFileLimit: ErrFileLimit,
			&os.PathError{Op: "mkdir", Path: "secret", Err: syscall.EACCES}: ErrFileUnwritable,
			context.Canceled: ErrFileRefused,
		} {
			b := r.receiver(bob, answering(refusal))
			err := a.SendFile(t.Context(), bob.Public(), source("f", content(part)))
			require.ErrorIs(t, err, ErrFileRefused)
			require.ErrorIs(t, err, want)
			require.NotContains(t, err.Error(), "secret")
			require.NoError(t, b.Close())
		}
	})
}

// Nobody could tell the sender of a stored file that it does not match its checksum.
func TestChangedFileIsNotStored(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob, data := testenv.NumberedIdentity(2), content(3*part)
		f := source("f", data)
		f.Progress = func(int64) { data[len(data)-1]++ }
		_, err := r.client(testenv.NumberedIdentity(1), nil).SendOrStoreFile(t.Context(), bob.Public(), f)
		require.ErrorIs(t, err, ErrFileChanged)
		b := r.receiver(bob, nil)
		time.Sleep(time.Minute)
		require.Empty(t, b.saved())
		require.Zero(t, r.inboxLen(bob))
	})
}
