//go:build (long || medium) && unix

package main

import (
	"bytes"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/probe"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/client/files"
)

func fileClient(t *testing.T, url string) *client.Client {
	c, err := dial.Connect(t.Context(), url, testenv.Identity(t), &dial.Options{Configure: func(c *client.Config) { c.Logger = slog.New(slog.DiscardHandler) }})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func storedFileBytes(data string) (total int64) {
	_ = filepath.WalkDir(filepath.Join(data, "store", "files"), func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			if info, err := d.Info(); err == nil {
				total += info.Size()
			}
		}
		return nil
	})
	return total
}

func TestAdminFiles(t *testing.T) {
	t.Parallel()
	o, data := newOperator(t), t.TempDir()
	r := runRelay(t, "--admin", o.socket, "--data", data, "--limit", "file-store-bytes=9MiB", "--metrics", "127.0.0.1:0")
	filesCheck := func() probe.Finding { _, found := doctor(t, r.url); return found["files"] }
	c, content := fileClient(t, r.url), bytes.Repeat([]byte("photo"), 160_000)
	var refs []files.Ref
	for range 3 {
		ref, err := files.Put(t.Context(), c, bytes.NewReader(content), nil)
		require.NoError(t, err)
		refs = append(refs, ref)
	}
	assert.Regexp(t, `^ID +FILES +BYTES +ROOM +CONNECTED FROM\nall +3 +2458224 +9437184 +-\nsource:[0-9a-f]{16} +3 +2458224 +- +127.0.0.1/32\n$`, o.output("files", "list"))
	assert.Contains(t, filesCheck().Text, "this address has used up its share")
	response, err := http.Get(r.ready.Metrics)
	require.NoError(t, err)
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	for _, line := range []string{"stored 3", "room_used_bytes 2.458224e+06", `transferred_bytes_total{direction="upload"} 2.409072e+06`, "failures_total 0"} {
		assert.Contains(t, string(metrics), "\nsotto_file_"+line+"\n")
	}
	backup := t.TempDir()
	assert.Contains(t, o.output("backup", backup), "the backup is complete")
	assert.Contains(t, sotto(t, "inbox", "check", backup).out,
		"3 of 3 stored files have all their parts, of the right sizes; their contents were not checked")

	link := "https://relay.example/file/#" + refs[0].String()
	cut := o.run("files", "erase", link[:100])
	assert.Contains(t, cut.errOut, "incomplete or damaged")
	assert.NotContains(t, cut.errOut, link[40:100])
	erased := o.run("files", "erase", link)
	assert.Equal(t, "1 files deleted\n", erased.out)
	assert.Regexp(t, "uploaded by source:[0-9a-f]{16}", erased.errOut)
	assert.EqualValues(t, 0, o.object("files", "erase", link)["deleted"])
	_, err = files.Open(t.Context(), c, refs[0])
	assert.ErrorIs(t, err, files.ErrNotFound)
	assert.Equal(t, "ok", filesCheck().Status)
	assert.EqualValues(t, 0, o.object("files", "erase", "source:192.0.2.1")["deleted"])
	assert.EqualValues(t, 2, o.object("files", "erase", "source:127.0.0.1")["deleted"])
	assert.Eventually(t, func() bool { return storedFileBytes(data) == 0 }, time.Minute, 10*time.Millisecond)

	f, err := files.Open(t.Context(), fileClient(t, runRelay(t, "--data", backup).url), refs[0])
	require.NoError(t, err)
	defer f.Close()
	restored, err := io.ReadAll(f)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(content, restored))
}

func TestCheckFindsIncompleteFiles(t *testing.T) {
	t.Parallel()
	o, backup := newOperator(t), t.TempDir()
	c := fileClient(t, runRelay(t, "--admin", o.socket, "--data", t.TempDir()).url)
	ref, err := files.Put(t.Context(), c, strings.NewReader("hello"), nil)
	require.NoError(t, err)
	o.output("backup", backup)
	segments, _ := filepath.Glob(filepath.Join(backup, "store", "files", "*", "*", "0"))
	require.Len(t, segments, 1)
	require.NoError(t, os.Truncate(segments[0], 100)) // and the relay's, which is the same file
	_, err = files.Open(t.Context(), c, ref)
	assert.ErrorContains(t, err, "has lost a part")
	checked := sotto(t, "inbox", "check", backup)
	assert.Contains(t, checked.out, "0 of 1 stored files")
	assert.NotZero(t, checked.code)

	require.NoError(t, os.RemoveAll(filepath.Join(backup, "store", "files")))
	checked = sotto(t, "inbox", "check", backup)
	assert.Contains(t, checked.out, "0 of 1 stored files")
	assert.NotZero(t, checked.code)
}

func TestFilesFlagIsChecked(t *testing.T) {
	t.Parallel()
	const bucket = "s3://key:secret@files?endpoint=http://127.0.0.1:1" // refused before any request
	data := filepath.Join(t.TempDir(), "data")
	identity, _ := person(t)
	for want, args := range map[string][]string{
		"--files cannot be combined with --memory":          {"--files", bucket, "--memory"},
		"--files: s3: the URL must not contain credentials": {"--files", bucket, "--data", data},
		"--files: s3: the URL must have the form s3://":     {"--files", "/var/files", "--data", data},
		"--file-links requires --files":                     {"--file-links", "--cluster", "postgres://127.0.0.1:1/sotto", "--identity", identity},
	} {
		got := sotto(t, append([]string{"serve"}, args...)...)
		assert.NotZero(t, got.code)
		assert.Contains(t, got.errOut, want)
		assert.NotContains(t, got.errOut, "secret")
	}
	assert.NoDirExists(t, data)
}

func TestFilesCanBeTurnedOff(t *testing.T) {
	t.Parallel()
	url := runRelay(t, "--limit", "file-ttl=0").url
	_, err := files.Put(t.Context(), fileClient(t, url), strings.NewReader("hello"), nil)
	assert.ErrorIs(t, err, files.ErrUnsupported)
	_, found := doctor(t, url)
	assert.NotContains(t, found, "files")
	assert.Contains(t, sotto(t, "serve", "--limit", "file-ttl=0", "--file-links").errOut, "turns files off")
}
