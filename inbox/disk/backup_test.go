package disk

import (
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

var backedUp = inbox.Address{Realm: 1, Name: "bob"}

func TestBackupUnderLoad(t *testing.T) {
	mem := vfs.NewMem()
	db := reopen(t, &Options{FS: mem, tune: small})
	defer db.Close()
	require.NoError(t, db.State().Put(t.Context(), "bucket", "key", []byte("value")))
	require.NoError(t, putTo(db, backedUp, "0", inbox.Quota{}).Err)
	var stored atomic.Int64
	var writer sync.WaitGroup
	defer writer.Wait()
	writing, stop := context.WithCancel(t.Context())
	defer stop()
	writer.Go(func() {
		for i := int64(1); i < 20_000 && writing.Err() == nil; i++ {
			assert.NoError(t, putTo(db, backedUp, fmt.Sprint(i), inbox.Quota{}).Err)
			stored.Store(i)
		}
	})
	for i := range 5 {
		dir, before := fmt.Sprint("backup", i), stored.Load()
		require.NoError(t, db.Backup(t.Context(), dir))
		restored, err := Open(dir, &Options{FS: mem, Existing: true})
		require.NoError(t, err)
		data := held(t, restored, backedUp)
		assert.Greater(t, int64(len(data)), before)
		for i, d := range data {
			require.Equal(t, fmt.Sprint(i), d)
		}
		value, _, err := restored.State().Get(t.Context(), "bucket", "key")
		assert.NoError(t, err)
		assert.Equal(t, "value", string(value))
		require.NoError(t, restored.Close())
	}
	assert.ErrorIs(t, db.Backup(t.Context(), "backup0"), fs.ErrExist)
}

// TestBackupFaults fails each operation on another file system in turn. The store must go on, and
// what a crash would leave at that moment must either be complete or be refused.
func TestBackupFaults(t *testing.T) {
	mem := newCrashable()
	var countdown int
	var crashed, killed *vfs.MemFS
	db := reopen(t, &Options{FS: errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		switch {
		case op.Kind == errorfs.OpLink:
			return syscall.EXDEV
		case !strings.HasPrefix(op.Path, "backup") || op.Kind == errorfs.OpRemoveAll || op.Kind == errorfs.OpRemove || op.Kind == errorfs.OpFileClose:
			return nil
		}
		if countdown--; countdown != 0 {
			return nil
		}
		crashed = mem.CrashClone(vfs.CrashCloneCfg{})
		killed = mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
		return syscall.ENOSPC
	}))})
	defer db.Close()
	require.NoError(t, putTo(db, backedUp, "kept", inbox.Quota{}).Err)

	incomplete := 0
	for failAt := 1; countdown <= 0; failAt++ {
		countdown = failAt
		if err := db.Backup(t.Context(), "backup"); err != nil {
			require.ErrorContains(t, err, "make room on the disk")
			_, err = mem.Stat("backup")
			require.ErrorIs(t, err, fs.ErrNotExist, "operation %d", failAt)
		}
		require.NoError(t, db.Err())
		for _, left := range slices.DeleteFunc([]*vfs.MemFS{mem.MemFS, crashed, killed}, func(m *vfs.MemFS) bool { return m == nil }) {
			if _, err := left.Stat("backup"); err != nil {
				continue
			}
			if restored, err := Open("backup", &Options{FS: left}); err == nil {
				assert.Equal(t, []string{"kept"}, held(t, restored, backedUp))
				require.NoError(t, restored.Close())
			} else if strings.Contains(err.Error(), "was not completed") {
				incomplete++
			}
		}
		require.NoError(t, mem.RemoveAll("backup"))
	}
	assert.Greater(t, incomplete, 10)
	assert.NoError(t, putTo(db, backedUp, "later", inbox.Quota{}).Err)

	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	countdown = -1
	assert.ErrorIs(t, db.Backup(cancelled, "backup"), context.Canceled)
}
