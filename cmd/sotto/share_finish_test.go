//go:build (long || medium) && unix

package main

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

var keptFolder = regexp.MustCompile(`kept in (\S+); to continue, repeat both commands .* to discard it, delete that folder`)

// folderWith returns a folder named top whose files have their names as content.
func folderWith(t *testing.T, names ...string) string {
	dir := filepath.Join(t.TempDir(), "top")
	for _, name := range names {
		path := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(name), 0o600))
	}
	return dir
}

// namesIn lists the files and links below dir, separated by spaces.
func namesIn(t *testing.T, dir string) string {
	var names []string
	require.NoError(t, filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			names = append(names, path[len(dir)+1:])
		}
		return err
	}))
	return strings.Join(names, " ")
}

func TestShareResumesAfterASideHasSlept(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		path, data := large(t, 5<<20)
		slow := relaytest.Faults{Bandwidth: 100 << 10}
		ann.net.Set(slow, slow)
		share := ann.start("unfinished", "share", path, "-")
		get := bob.start("", "get", share.sharedCode(), "--yes")
		time.Sleep(36 * time.Second)
		ann.status.Store(502)
		ann.net.Cut()
		assert.Contains(t, share.exits(cli.ExitFailed).errOut, "to continue, repeat both commands")
		kept := keptFolder.FindStringSubmatch(get.exits(cli.ExitFailed).errOut)
		require.NotNil(t, kept)
		assert.Equal(t, []string{filepath.Base(kept[1])}, bob.files())
		ann.status.Store(0)

		share = ann.start("", "share", fileWith(t, "other"))
		assert.Contains(t, bob.succeeds("get", share.sharedCode(), "--yes").errOut, kept[1]+" has an unfinished transfer of film.mp4")
		share.exits(0)
		share = ann.start("", "share", path)
		assert.Regexp(t, `3\.\d MiB of film.mp4 arrived earlier`, bob.start("n\n", "get", share.sharedCode()).exits(cli.ExitFailed).errOut)
		share.exits(cli.ExitFailed)

		data[0]++
		require.NoError(t, os.WriteFile(path, data, 0o600))
		share = ann.start("", "share", path)
		start := time.Now()
		bob.succeeds("get", share.sharedCode(), "--yes")
		share.exits(0)
		assert.Less(t, time.Since(start), 22*time.Second, "in simulated time, where all of it takes 52 s")
		bob.has("film.mp4", data)
		assert.Equal(t, []string{"file", "film.mp4"}, bob.files())
	})
}

func TestGetResumesFromOneThatEndsDuringItsQuestion(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		path, data := large(t, 1<<20)
		ann.throttle(0)
		first := bob.start("", "get", ann.start("", "share", path).sharedCode(), "--yes")
		time.Sleep(time.Minute)
		answers, keyboard := silence(t)
		second := bob.startReading(answers, "get", ann.start("", "share", path).sharedCode())
		second.wants(&second.errOut, `(?s)another sotto get is still receiving film.mp4.*\[y/n\]`)
		first.end()
		fmt.Fprintln(keyboard, "y")
		assert.Contains(t, second.exits(0).errOut, "of film.mp4 arrived earlier")
		bob.has("film.mp4", data)
		assert.Equal(t, []string{"film.mp4"}, bob.files())
	})
}

func TestShareLeavesOutWhatChangesAfterTheOffer(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		dir := folderWith(t, "b grows", "c vanishes", "d shrinks", "e", "f/g", "h.tmp", "node_modules/i")
		single := fileWith(t, "vanishes")
		answers, keyboard := silence(t)
		share := ann.start("", "share", single, dir, "--exclude", "*.tmp", "--exclude", "node_modules", "--exclude", "typo", "--json")
		get := bob.startReading(answers, "get", share.sharedCode())
		get.wants(&get.errOut, `entries: 6\)(?s:.*)\[y/n\]`)
		for name, content := range map[string]string{"a appears": "", "b grows": "more than before", "d shrinks": "d", "j.tmp": ""} {
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
		}
		require.NoError(t, os.Remove(filepath.Join(dir, "c vanishes")))
		require.NoError(t, os.Remove(single))
		fmt.Fprintln(keyboard, "y")
		got, shared := get.exits(cli.ExitIncomplete), share.exits(cli.ExitIncomplete)
		for _, text := range []string{got.errOut, shared.errOut} {
			assert.Regexp(t, "(?s)file is left out: it was removed.*top/c vanishes is left out: it was removed.*"+
				"top/a appears is left out: it was not there.*top/b grows is left out: it has grown.*the 4 entries named above are missing", text)
		}
		assert.Contains(t, shared.errOut, "share a copy of it")
		assert.Contains(t, shared.errOut, "--exclude typo matches nothing")
		assert.Regexp(t, `(?s)\{"missing":true,"name":"top/b grows",.*"type":"skipped"\}.*"type":"incomplete"\}\n$`, shared.out)
		assert.Equal(t, "top/d shrinks top/e top/f/g", namesIn(t, bob.dir))
		bob.has("top/d shrinks", []byte("d"))
	})
}

func TestSlipKeepsTheCode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		share := ann.start("piped", "share", fileWith(t, "content"), "-")
		code := share.sharedCode()
		assert.Regexp(t, "no answer.*the code is still valid.*add --yes", bob.fails("get", code).errOut)
		assert.Regexp(t, "no answer.*still valid", bob.start(strings.Repeat("\n", 100), "get", code).exits(cli.ExitFailed).errOut)
		assert.Regexp(t, "still valid.*leave out --stdout", bob.fails("get", code, "--stdout", "--yes").errOut)
		got := bob.start("\n \ufeff"+code+"\r\n\nyse\nY\r\n", "get").exits(0).errOut
		assert.Equal(t, 3, strings.Count(got, "[y/n]"))
		shared := share.exits(0)
		assert.Equal(t, 3, strings.Count(shared.out, "waiting again with the same code"))
		for _, text := range []string{got, shared.errOut} {
			assert.Contains(t, text, "the stream stdin had 5 bytes")
		}
		bob.has("stdin", []byte("piped"))

		start := time.Now()
		share = ann.start("", "share", fileWith(t, ""), "--expire", "5m")
		time.Sleep(4 * time.Minute)
		bob.fails("get", share.sharedCode())
		assert.Contains(t, share.exits(cli.ExitFailed).errOut, "the code has expired")
		assert.WithinDuration(t, start.Add(5*time.Minute), time.Now(), 10*time.Second)

		share = ann.start("", "share", fileWith(t, ""))
		bob.fails("get", share.sharedCode())
		bob.start("no\n", "get", share.sharedCode()).exits(cli.ExitFailed)
		assert.Contains(t, share.exits(cli.ExitFailed).errOut, "declined")
	})
}

func TestGetToStandardOutput(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		receive := func(stdin string, args ...string) result {
			share := ann.start(stdin, append([]string{"share"}, args...)...)
			defer share.exits(0)
			return startDialing(t.Context(), t, bob.dial, nil, environment{"SOTTO_CODE": share.sharedCode(), "SOTTO_DIR": bob.dir}, "get", "--stdout", "--yes").exits(0)
		}
		path, data := large(t, 300<<10)
		require.NoError(t, os.Truncate(path, 1<<20))
		got := receive("", path, "-m", "a note")
		assert.True(t, got.out == string(data)+string(make([]byte, 1<<20-len(data))))
		assert.Contains(t, got.errOut, "a note\n")
		assert.Equal(t, "\xff piped", receive("\xff piped", "-").out)
		assert.Equal(t, "text\n", receive("", "-m", "text").out)

		var entries []string
		archive := tar.NewReader(strings.NewReader(receive("", folderWith(t, "a", "b/c")).out))
		for h, err := archive.Next(); err != io.EOF; h, err = archive.Next() {
			require.NoError(t, err)
			content, err := io.ReadAll(archive)
			require.NoError(t, err)
			entries = append(entries, h.Name+"="+string(content))
		}
		assert.Equal(t, []string{"top/=", "top/a=a", "top/b/=", "top/b/c=b/c"}, entries)
		assert.Empty(t, bob.files())
	})
}

func TestShareCompressesText(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		var log bytes.Buffer
		for i := range 30_000 {
			fmt.Fprintf(&log, "request %d was answered\n", i)
		}
		ann.throttle(0)
		share := ann.start("", "share", fileWith(t, log.String()))
		code, start := share.sharedCode(), time.Now()
		bob.succeeds("get", code, "--yes")
		assert.Less(t, time.Since(start), time.Duration(log.Len()/8000/4)*time.Second, "in simulated time")
		share.exits(0)
		bob.has("file", log.Bytes())
	})
}

func TestShareGeneratedFile(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc and /sys")
	}
	t.Parallel()
	simulate(t, func(t *testing.T, ann, bob *user) {
		for _, path := range []string{"/proc/version", "/sys/devices/system/cpu/online"} {
			want, err := os.ReadFile(path)
			require.NoError(t, err)
			share := ann.start("", "share", path)
			bob.succeeds("get", share.sharedCode(), "--yes")
			share.exits(0)
			bob.has(filepath.Base(path), want)
		}
	})
}
