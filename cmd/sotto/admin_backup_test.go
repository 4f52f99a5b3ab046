//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client/files"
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

func TestFailedCheckRemovesNoBackup(t *testing.T) {
	t.Parallel()
	o, data, dir := newOperator(t), t.TempDir(), t.TempDir()
	c := fileClient(t, runRelay(t, "--admin", o.socket, "--data", data).url)
	good := o.datedBackup(dir, "1")
	ref, err := files.Put(t.Context(), c, strings.NewReader("hello"), nil)
	require.NoError(t, err)
	segments := pathsIn(t, filepath.Join(data, "store", "files", "*", "*"))
	require.Len(t, segments, 1)
	require.NoError(t, os.Truncate(segments[0], 1))

	failed := o.run("backup", dir, "--keep", "1")
	assert.NotZero(t, failed.code)
	assert.Contains(t, failed.errOut, "no earlier one was removed")
	assert.Contains(t, failed.errOut, "0 of 1 stored files")
	assert.DirExists(t, good)
	assert.Len(t, pathsIn(t, dir), 2)

	o.output("files", "erase", ref.String())
	latest := o.datedBackup(dir, "1")
	assert.Equal(t, []string{latest}, pathsIn(t, dir))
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
