//go:build long || medium

package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
)

func TestShareToFullDisk(t *testing.T) {
	t.Parallel()
	dir := smallDisk(t)
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.dir = dir
		path, data := large(t, 7<<20)
		for source, reason := range map[string]string{path: "the disk is too full for this offer", "-": "the disk is full"} {
			share := ann.startReading(strings.NewReader(string(data)), "share", source)
			assert.Regexp(t, "no space .*on the disk of "+dir, bob.fails("get", share.sharedCode(), "--yes").errOut)
			assert.Contains(t, share.exits(cli.ExitFailed).errOut, reason)
			assert.Empty(t, bob.files())
		}
	})
}

func TestSparseFileStaysSparse(t *testing.T) {
	t.Parallel()
	dir := smallDisk(t)
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.dir = dir
		path, size := fileWith(t, "start"), int64(1<<40)
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		require.NoError(t, err)
		for i := range int64(100) {
			_, err = f.WriteAt([]byte("middle"), 5000+i<<20)
			require.NoError(t, err)
		}
		require.NoError(t, errors.Join(f.Truncate(size), f.Close()))
		share := ann.start("", "share", path)
		assert.Contains(t, bob.succeeds("get", share.sharedCode(), "--yes").errOut, "file (404.0 KiB and 1024.0 GiB of holes)")
		share.exits(0)

		f, err = os.Open(filepath.Join(dir, "file"))
		require.NoError(t, err)
		defer f.Close()
		info, err := f.Stat()
		require.NoError(t, err)
		assert.Equal(t, size, info.Size())
		assert.EqualValues(t, 404<<10, info.Sys().(*syscall.Stat_t).Blocks*512)
		got := make([]byte, 8)
		_, _ = f.ReadAt(got, 4999+99<<20)
		assert.Equal(t, "\x00middle\x00", string(got))
	})
}

// exFAT returns a directory on such a file system.
func exFAT(t *testing.T) string {
	requireTool(t, "mount.exfat-fuse")
	image, dir := fileWith(t, ""), t.TempDir()
	require.NoError(t, os.Truncate(image, 32<<20))
	require.NoError(t, exec.Command(requireTool(t, "mkfs.exfat"), image).Run())
	if out, err := exec.Command("mount", "-o", "loop", "-t", "exfat-fuse", image, dir).CombinedOutput(); err != nil {
		t.Skipf("needs the right to mount a loop device with FUSE: %s", out)
	}
	t.Cleanup(func() { assert.NoError(t, exec.Command("umount", "--lazy", dir).Run()) })
	return dir
}

func TestShareToExFAT(t *testing.T) {
	t.Parallel()
	target := exFAT(t)
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.dir = target
		dir := folderWith(t, "10:30/README", "10:30/readme", "10:30/\xff", "z")
		require.NoError(t, os.Symlink("z", filepath.Join(dir, "link")))
		film, data := large(t, 2<<20)
		require.NoError(t, os.Rename(film, filepath.Join(dir, "10:30/film?")))
		date := time.Date(2020, 1, 2, 3, 4, 6, 0, time.UTC)
		require.NoError(t, os.Chtimes(filepath.Join(dir, "z"), date, date))
		ann.throttle(0)
		share := ann.start("", "share", dir)
		get := bob.start("", "get", share.sharedCode(), "--yes")
		time.Sleep(200 * time.Second)
		get.end()
		share.exits(cli.ExitFailed)

		share = ann.start("", "share", dir)
		start := time.Now()
		got := bob.start("", "get", share.sharedCode(), "--yes").exits(cli.ExitIncomplete)
		assert.Less(t, time.Since(start), 200*time.Second, "in simulated time, where all of it takes 300 s: a renamed file resumes too")
		for _, text := range []string{got.errOut, share.exits(cli.ExitIncomplete).errOut} {
			assert.Regexp(t, `(?s)top/10:30 is saved as 10_30.*top/10:30/readme is saved as readme \(2\).*top/link is left out.*entry named above is missing`, text)
		}
		assert.Equal(t, "top/10_30/README top/10_30/film_ top/10_30/readme (2) top/10_30/\ufffd top/z", namesIn(t, target))
		bob.has("top/10_30/readme (2)", []byte("10:30/readme"))
		bob.has("top/10_30/film_", data)
		info, err := os.Stat(filepath.Join(target, "top", "z"))
		require.NoError(t, err)
		assert.Equal(t, date, info.ModTime().UTC())
	})
}

func TestHolesCountOnADiskThatHasNone(t *testing.T) {
	t.Parallel()
	target := exFAT(t)
	simulate(t, func(t *testing.T, ann, bob *user) {
		bob.dir = target
		path := fileWith(t, "start")
		require.NoError(t, os.Truncate(path, 1<<30))
		share := ann.start("", "share", path)
		assert.Contains(t, bob.fails("get", share.sharedCode(), "--yes").errOut, "the offer needs 1.0 GiB")
		share.exits(cli.ExitFailed)
		assert.Empty(t, bob.files())
	})
}
