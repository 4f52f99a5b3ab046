//go:build long || medium

package statedir

import (
	"encoding/binary"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/filelock"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/test/compat"
)

const outbox = outboxPrefix + "me"

func open(t *testing.T, dir string) inbox.State {
	t.Helper()
	s, err := Open(t.Context(), dir)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, s.Close()) })
	return s
}

func items(t *testing.T, s inbox.State, bucket string) (all []inbox.Item) {
	t.Helper()
	for item, err := range s.Range(t.Context(), bucket, "") {
		require.NoError(t, err)
		all = append(all, item)
	}
	return all
}

func values(t *testing.T, s inbox.State, bucket string) (all []string) {
	t.Helper()
	for _, item := range items(t, s, bucket) {
		all = append(all, string(item.Value))
	}
	return all
}

// withOld calls f with the store that earlier releases have in dir.
func withOld(t *testing.T, dir string, f func(*disk.DB)) {
	t.Helper()
	db, err := disk.Open(dir, nil)
	require.NoError(t, err)
	f(db)
	require.NoError(t, db.Close())
}

// putOld stores values under the numbers from 1 on.
func putOld(t *testing.T, dir string, buckets map[string][]string) {
	t.Helper()
	withOld(t, dir, func(db *disk.DB) {
		for bucket, values := range buckets {
			for i, value := range values {
				key := binary.BigEndian.AppendUint64(nil, uint64(i+1))
				require.NoError(t, db.State().Put(t.Context(), bucket, string(key), []byte(value)))
			}
		}
	})
}

func TestDirectoriesOfEveryReleaseOpenWhole(t *testing.T) {
	t.Chdir("../../../../internal/test/compat")
	for _, commit := range compat.Commits {
		release := compat.Unpack(t, commit)
		require.DirExists(t, filepath.Join(release, "client"))
		for _, name := range []string{"client", "members", "services/clients"} {
			if !exists(release, name) {
				continue
			}
			t.Run(commit+"/"+name, func(t *testing.T) {
				dir, reference := filepath.Join(release, name), t.TempDir()
				require.NoError(t, os.CopyFS(reference, os.DirFS(dir)))
				want := make(content)
				withOld(t, reference, func(db *disk.DB) {
					require.NoError(t, db.Export(t.Context(), nil, func(bucket string, item inbox.Item) error {
						want[bucket] = append(want[bucket], item)
						return nil
					}))
				})
				require.NotEmpty(t, want)
				s := open(t, dir)
				for bucket := range want {
					assert.Equal(t, want[bucket], items(t, s, bucket), bucket)
				}
				assert.NoDirExists(t, filepath.Join(dir, databaseName))
			})
		}
	}
}

func TestNumberedOutboxesAreMerged(t *testing.T) {
	dir := t.TempDir()
	putOld(t, dir, map[string][]string{
		outbox: {"a", "moved"}, outbox + "/1": {"moved", "b"}, outbox + "/3": {"c", "d"}, outboxPrefix + "you/2": {"e"},
	})
	s := open(t, dir)
	assert.Equal(t, []string{"a", "moved", "b", "c", "d"}, values(t, s, outbox))
	assert.Equal(t, []string{"e"}, values(t, s, outboxPrefix+"you"))
}

func TestProcessesStartTogether(t *testing.T) {
	dir := t.TempDir()
	putOld(t, dir, map[string][]string{"shared": {"value"}})
	var starting sync.WaitGroup
	for range 8 {
		starting.Go(func() {
			s, err := Open(t.Context(), dir)
			if assert.NoError(t, err) {
				assert.Equal(t, []string{"value"}, values(t, s, "shared"))
				assert.NoError(t, s.Close())
			}
		})
	}
	starting.Wait()
}

func TestInterruptedConversion(t *testing.T) {
	staged := func(t *testing.T) (dir string) {
		dir = t.TempDir()
		putOld(t, dir, map[string][]string{outbox + "/1": {"first"}})
		withOld(t, dir, func(db *disk.DB) { require.NoError(t, stage(t.Context(), db, filepath.Join(dir, stagedName))) })
		return dir
	}
	t.Run("an earlier release runs before the marker is written", func(t *testing.T) {
		dir := staged(t)
		withOld(t, dir, func(db *disk.DB) {
			require.NoError(t, db.State().Delete(t.Context(), outbox+"/1", items(t, db.State(), outbox+"/1")[0].Key))
			require.NoError(t, db.State().Put(t.Context(), "shared", "key", []byte("later")))
		})
		s := open(t, dir)
		assert.Empty(t, values(t, s, outbox))
		assert.Equal(t, []string{"later"}, values(t, s, "shared"))
	})
	t.Run("the old store is partly removed", func(t *testing.T) {
		dir := staged(t)
		require.NoError(t, writeMarker(dir))
		require.NoError(t, os.Remove(filepath.Join(dir, databaseName, "MANIFEST-000001")))
		assert.Equal(t, []string{"first"}, values(t, open(t, dir), outbox))
		assert.NoDirExists(t, filepath.Join(dir, databaseName))
	})
}

func TestRefusedConversionLosesNothing(t *testing.T) {
	dir := t.TempDir()
	putOld(t, dir, map[string][]string{outbox: {"letter"}})
	refused := func(reason string) {
		t.Helper()
		_, err := Open(t.Context(), dir)
		require.ErrorContains(t, err, reason)
	}

	withOld(t, dir, func(*disk.DB) { refused("is in use by process") })

	require.NoError(t, os.WriteFile(filepath.Join(dir, "outbox-0.lock"), nil, 0o600))
	running := filelock.New(filepath.Join(dir, "outbox-1.lock"))
	require.NoError(t, running.Lock())
	refused("an earlier version of sotto is still using")
	require.NoError(t, running.Unlock())

	require.NoError(t, os.Mkdir(filepath.Join(dir, storeName), 0o700))
	refused("move one of the two away")
	require.NoError(t, os.Remove(filepath.Join(dir, storeName)))

	path := filepath.Join(dir, markerName)
	require.NoError(t, os.Rename(path, path+".away"))
	refused("is missing")
	require.NoError(t, os.Rename(path+".away", path))

	assert.Equal(t, []string{"letter"}, values(t, open(t, dir), outbox))
}

func TestNewDirectoryGetsNoSecondStore(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	open(t, dir)
	_, err := disk.Open(dir, nil)
	assert.ErrorContains(t, err, "use a newer program")
}

// Later releases need no conversion; TestReleasedHomeDirectory in internal/test/cluster opens their directories.
func TestReleasedPrograms(t *testing.T) {
	compat.All(t, compat.WithoutDevices, func(t *testing.T, program string) {
		t.Parallel()
		home := t.TempDir()
		file := filepath.Join(home, "identity")
		id, err := crypto.LoadOrCreateIdentity(file)
		require.NoError(t, err)
		silent, err := net.Listen("tcp", "127.0.0.1:0") // the program stores its card before it gives up
		require.NoError(t, err)
		defer silent.Close()
		url := "ws://" + silent.Addr().String()
		send := func() string {
			cmd := exec.CommandContext(t.Context(), program, "send", "--identity", file, "--state", "--relay", url,
				"--timeout", "1s", id.Public().String(), "-m", "hello")
			cmd.Env = []string{"HOME=" + home}
			out, _ := cmd.CombinedOutput()
			return string(out)
		}
		out := send()
		s := open(t, file+".state")
		assert.Len(t, items(t, s, "client/cards/"+id.Public().String()), 1, out)
		assert.Contains(t, send(), "use a newer program")
	})
}
