//go:build (long || medium) && unix

package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/probe"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/node"
)

// datedBackup runs sotto admin backup --keep, and returns the path of the new backup.
func (o operator) datedBackup(dir, keep string) string {
	o.t.Helper()
	return o.object("backup", dir, "--keep", keep)["dir"].(string)
}

func pathsIn(t *testing.T, dir string) []string {
	paths, err := filepath.Glob(filepath.Join(dir, "*"))
	require.NoError(t, err)
	return paths
}

func TestDatedBackupsRemoveOnlyTheirOwn(t *testing.T) {
	t.Parallel()
	o, other, dir := newOperator(t), newOperator(t), filepath.Join(t.TempDir(), "backups")
	runRelay(t, "--admin", o.socket, "--data", t.TempDir())
	runRelay(t, "--admin", other.socket, "--data", t.TempDir())

	ofOtherRelay := other.datedBackup(dir, "1")
	byHand := filepath.Join(dir, "sotto-2020-01-01T000000Z")
	o.output("backup", byHand)
	renamed := filepath.Join(dir, "sotto-2020-01-02T000000Z")
	require.NoError(t, os.Rename(o.datedBackup(dir, "1"), renamed))
	notes := filepath.Join(dir, "notes")
	require.NoError(t, os.WriteFile(notes, nil, 0o600))
	foreign := []string{ofOtherRelay, byHand, renamed, notes}

	first, second := o.datedBackup(dir, "2"), o.datedBackup(dir, "2")
	assert.Regexp(t, `/sotto-\d{4}-\d\d-\d\dT\d{6}Z$`, first)
	assert.ElementsMatch(t, append(foreign, first, second), pathsIn(t, dir))
	third := o.object("backup", dir, "--keep", "2")
	assert.Equal(t, []any{first}, third["removed"])
	assert.ElementsMatch(t, append(foreign, second, third["dir"].(string)), pathsIn(t, dir))

	assert.Contains(t, o.run("backup", dir, "--keep", "0").errOut, "--keep must be at least 1")
}

func TestDamagedFileCostsOneFile(t *testing.T) {
	testenv.Long(t) // the names of backups are a second apart
	t.Parallel()
	for _, damage := range []string{"truncated", "missing"} {
		t.Run(damage, func(t *testing.T) {
			t.Parallel()
			o, data, dir := newOperator(t), t.TempDir(), t.TempDir()
			r := runRelay(t, "--admin", o.socket, "--data", data)
			c := fileClient(t, r.url)
			beforeUpload := o.datedBackup(dir, "2")
			_, err := files.Put(t.Context(), c, strings.NewReader("hello"), nil)
			require.NoError(t, err)
			segment := pathsIn(t, filepath.Join(data, "store", "files", "*", "*"))[0]
			id := filepath.Base(filepath.Dir(segment))
			other, err := files.Put(t.Context(), c, strings.NewReader("other"), nil)
			require.NoError(t, err)
			undamaged := o.datedBackup(dir, "2")
			if damage == "truncated" {
				require.NoError(t, os.Truncate(segment, 1))
				undamaged = beforeUpload // the later one shares the segment
			} else {
				require.NoError(t, os.Remove(segment))
			}

			remedy := "sotto admin files erase " + id
			for range 3 {
				made := o.run("backup", dir, "--keep", "2")
				assert.Equal(t, 1, made.code)
				assert.Contains(t, made.errOut, remedy)
			}
			kept := backupsIn(t, dir)
			require.Len(t, kept, 3)
			assert.Equal(t, undamaged, kept[0])
			assert.Zero(t, sotto(t, "inbox", "check", undamaged).code)
			for code, flag := range []string{"--allow-damaged-files", "--json"} {
				checked := sotto(t, "inbox", "check", kept[2], flag)
				assert.Equal(t, code, checked.code)
				assert.Contains(t, checked.out, id)
				assert.Contains(t, checked.errOut, remedy)
			}
			assert.Equal(t, "FAIL", backupsFinding(t, r, dir).Status)
			assert.Contains(t, backupsFinding(t, r, dir).Advice, remedy)
			file, err := files.Open(t.Context(), c, other)
			require.NoError(t, err)
			defer file.Close()
			content, err := io.ReadAll(file)
			require.NoError(t, err)
			assert.Equal(t, "other", string(content))

			o.output("files", "erase", id)
			latest := o.datedBackup(dir, "2")
			assert.Equal(t, []string{kept[2], latest}, pathsIn(t, dir))
			assert.Equal(t, "ok", backupsFinding(t, r, dir).Status)
		})
	}
}

func backupsIn(t *testing.T, dir string) []string {
	paths, err := filepath.Glob(filepath.Join(dir, "sotto-*"))
	require.NoError(t, err)
	return paths
}

func backupsFinding(t *testing.T, r *running, dir string) probe.Finding {
	_, found := doctor(t, r.url, "--backups", dir)
	return found["backups"]
}

// A badCopier is a store whose backups have truncated tables while isBad is set.
type badCopier struct {
	*disk.DB
	isBad atomic.Bool
}

func (c *badCopier) Backup(ctx context.Context, dir string) error {
	err := c.DB.Backup(ctx, dir)
	if err != nil || !c.isBad.Load() {
		return err
	}
	tables, err := filepath.Glob(filepath.Join(dir, "*", "*.sst"))
	for _, table := range tables {
		err = errors.Join(err, os.Remove(table), os.WriteFile(table, nil, 0o600)) // without changing the original
	}
	return err
}

func TestBackupsOfDamagedStoreDoNotPileUp(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	o, dir := newOperator(t), t.TempDir()
	db, err := disk.Open(t.TempDir(), nil)
	require.NoError(t, err)
	defer db.Close()
	store := &badCopier{DB: db}
	n, err := node.New(node.Config{
		Identity: testenv.Identity(t), Store: store, AdminSocket: o.socket, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	defer n.Close()
	o.output("ban", "192.0.2.1")
	checked := o.datedBackup(dir, "1")

	store.isBad.Store(true)
	for range 4 {
		assert.Contains(t, o.run("backup", dir, "--keep", "1").errOut, "has failed its check")
	}
	kept := backupsIn(t, dir)
	require.Len(t, kept, 3)
	assert.Equal(t, checked, kept[0])
	assert.Equal(t, 1, sotto(t, "inbox", "check", kept[2], "--allow-damaged-files").code)

	store.isBad.Store(false)
	latest := o.datedBackup(dir, "1")
	assert.Equal(t, []string{latest}, pathsIn(t, dir))
}

// markBackup makes a directory that passes for a checked backup of a relay, and returns its path.
func markBackup(t *testing.T, r *running, dir, name string) string {
	path := filepath.Join(dir, name)
	require.NoError(t, os.MkdirAll(filepath.Join(path, "store"), 0o700))
	mark := "version = 1\nname = " + name + "\nrelay = " + r.key + "\n"
	require.NoError(t, os.WriteFile(filepath.Join(path, "dated-backup"), []byte(mark), 0o600))
	return path
}

func TestFutureBackupsDisplaceNoOthers(t *testing.T) {
	t.Parallel()
	o, dir := newOperator(t), t.TempDir()
	r := runRelay(t, "--admin", o.socket, "--data", t.TempDir())
	markBackup(t, r, dir, "sotto-2020-01-01T000000Z")
	previous := markBackup(t, r, dir, "sotto-2020-01-02T000000Z")
	future := markBackup(t, r, dir, "sotto-2999-01-01T000000Z")

	latest := o.datedBackup(dir, "2")
	assert.Equal(t, []string{previous, latest, future}, backupsIn(t, dir))
	assert.Contains(t, backupsFinding(t, r, dir).Advice, "delete that backup")
	require.NoError(t, os.RemoveAll(future))
	assert.Equal(t, "ok", backupsFinding(t, r, dir).Status)
}

func TestBackupOfAnEmptyMountFails(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	o, data, dir := newOperator(t), t.TempDir(), t.TempDir()
	r := runRelay(t, "--admin", o.socket, "--data", data)
	_, err := files.Put(t.Context(), fileClient(t, r.url), strings.NewReader("hello"), nil)
	require.NoError(t, err)
	good := []string{o.datedBackup(dir, "2"), o.datedBackup(dir, "2")}
	mount, away := filepath.Join(data, "store", "files"), filepath.Join(data, "away")
	require.NoError(t, os.Rename(mount, away))
	require.NoError(t, os.Mkdir(mount, 0o700))

	for _, args := range [][]string{{"backup", dir, "--keep", "1"}, {"backup", t.TempDir()}} {
		made := o.run(args...)
		assert.Equal(t, 1, made.code)
		assert.Contains(t, made.errOut, "store/files is mounted")
		assert.NotContains(t, made.out, "complete")
	}
	assert.Subset(t, backupsIn(t, dir), good)
	assert.Equal(t, "FAIL", backupsFinding(t, r, dir).Status)

	require.NoError(t, os.RemoveAll(mount))
	require.NoError(t, os.Rename(away, mount))
	latest := o.datedBackup(dir, "1")
	assert.Equal(t, []string{latest}, backupsIn(t, dir))
}

func TestBackupWithFilesElsewhereSucceeds(t *testing.T) {
	t.Parallel()
	o, data := newOperator(t), t.TempDir()
	db, err := disk.Open(data, nil)
	require.NoError(t, err)
	defer db.Close()
	n, err := node.New(node.Config{
		Identity: testenv.Identity(t), Store: db, Files: blob.NewDir(t.TempDir()),
		AdminSocket: o.socket, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	defer n.Close()
	server := httptest.NewServer(n.Handler())
	defer server.Close()
	_, err = files.Put(t.Context(), fileClient(t, server.URL), strings.NewReader("hello"), nil)
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(filepath.Join(data, "files", "left-from-before-the-move"), 0o700))

	dated := o.output("backup", t.TempDir(), "--keep", "1")
	assert.Contains(t, dated, "complete and checked")
	assert.Contains(t, dated, "the relay keeps stored files in the bucket")
	assert.Contains(t, o.output("backup", t.TempDir()), "the relay keeps stored files in the bucket")
}

func TestDoctorNoticesBackupsThatWereNotMade(t *testing.T) {
	t.Parallel()
	r, dir := runRelay(t), t.TempDir()
	assert.Contains(t, backupsFinding(t, r, dir).Text, "no checked backup")
	assert.Equal(t, "FAIL", backupsFinding(t, r, filepath.Join(dir, "missing")).Status)

	emptied := markBackup(t, r, dir, time.Now().UTC().Format("sotto-2006-01-02T150405Z"))
	require.NoError(t, os.Remove(filepath.Join(emptied, "store")))
	assert.Contains(t, backupsFinding(t, r, dir).Text, "no checked backup")

	markBackup(t, r, dir, "sotto-2020-01-01T000000Z")
	assert.Equal(t, "warn", backupsFinding(t, r, dir).Status)
	markBackup(t, r, dir, "sotto-2999-01-01T000000Z")
	found := backupsFinding(t, r, dir)
	assert.Equal(t, "warn", found.Status)
	assert.Contains(t, found.Text, "no backup is known to be from the last day")

	withoutRelay := newOperator(t)
	assert.NotZero(t, withoutRelay.run("backup", dir, "--keep", "1").code)
	assert.Equal(t, "FAIL", backupsFinding(t, r, dir).Status)
}

func TestDoctorNoticesBackupsWithAnotherKey(t *testing.T) {
	t.Parallel()
	o, data, dir := newOperator(t), t.TempDir(), t.TempDir()
	r := runRelay(t, "--admin", o.socket, "--data", data)
	o.output("backup", dir, "--keep", "1")
	require.Zero(t, r.end())
	require.NoError(t, os.Remove(filepath.Join(data, "identity")))
	require.NoError(t, testenv.Identity(t).Save(filepath.Join(data, "identity")))

	r = runRelay(t, "--admin", o.socket, "--data", data)
	assert.Contains(t, backupsFinding(t, r, dir).Text, "only backups with another key")
	o.output("backup", dir, "--keep", "1")
	assert.Contains(t, backupsFinding(t, r, dir).Advice, "lost its file identity")
}

// The relay deletes the surplus segments of an upload only after it has recorded the file as complete.
func TestCheckIgnoresSurplusSegments(t *testing.T) {
	t.Parallel()
	o, backup := newOperator(t), t.TempDir()
	c := fileClient(t, runRelay(t, "--admin", o.socket, "--data", t.TempDir()).url)
	_, err := files.Put(t.Context(), c, strings.NewReader("hello"), nil)
	require.NoError(t, err)
	o.output("backup", backup)
	folders := pathsIn(t, filepath.Join(backup, "store", "files", "[0-9a-f]*"))
	require.Len(t, folders, 1)
	require.NoError(t, os.WriteFile(filepath.Join(folders[0], "1"), []byte("surplus"), 0o600))
	checked := sotto(t, "inbox", "check", backup)
	assert.Zero(t, checked.code, checked.errOut)
	assert.Contains(t, checked.out, "1 of 1 stored files")
}
