//go:build (long || medium) && unix

package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/s3test"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/node"
)

// A proxiedBucket implements as much of S3 as a relay needs, behind a proxy that can lose its route. It deletes nothing.
type proxiedBucket struct {
	objects  sync.Map
	unrouted atomic.Int32 // how many more requests get the proxy's 404
}

func (b *proxiedBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key := strings.TrimPrefix(r.URL.Path, "/bucket/")
	object, exists := b.objects.Load(key)
	switch {
	case b.unrouted.Add(-1) >= 0:
		http.NotFound(w, r)
	case r.Method == http.MethodPut:
		content, _ := io.ReadAll(r.Body)
		b.objects.Store(key, content)
	case r.Method == http.MethodPost:
		fmt.Fprint(w, "<DeleteResult/>")
	case r.URL.Query().Has("list-type"):
		fmt.Fprint(w, "<ListBucketResult>")
		for key, object := range b.objects.Range {
			if strings.HasPrefix(key.(string), r.URL.Query().Get("prefix")) {
				fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(object.([]byte)))
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
	case exists:
		http.ServeContent(w, r, "", time.Now(), bytes.NewReader(object.([]byte)))
	default:
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, "<Error><Code>NoSuchKey</Code></Error>")
	}
}

// serve starts a relay with its files in b. The relay runs as a separate process, because it takes its credentials
// from the environment.
func (b *proxiedBucket) serve(t *testing.T, data string) (url string, stop func()) {
	service, ready := httptest.NewServer(b), filepath.Join(t.TempDir(), "ready")
	t.Cleanup(service.Close)
	relay := process(t, t.TempDir(), s3test.Env(), "serve", "--listen", "ws://127.0.0.1:0", "--ready", ready,
		"--data", data, "--files", "s3://bucket?region=test&endpoint="+service.URL)
	require.NoError(t, relay.Start())
	stop = func() { _, _ = relay.Process.Signal(syscall.SIGTERM), relay.Wait() }
	t.Cleanup(stop)
	return awaitReady(t, ready).Listeners[0].URL, stop
}

func TestProxysNotFoundLosesNoAttachment(t *testing.T) {
	t.Parallel()
	home(t)
	var bucket proxiedBucket
	url, _ := bucket.serve(t, t.TempDir())
	ann := newMember(t, url)
	ann.runs("group create team")
	ann.pipes("a photo", 0, "post team - --name photo")

	bucket.unrouted.Store(1)
	lines := ann.reads("--dir", t.TempDir())
	require.Len(t, lines, 1)
	require.Empty(t, lines[0].Error)
	assert.Equal(t, "a photo", contentOf(t, lines[0].Path))
	assert.Negative(t, bucket.unrouted.Load())
}

func uploadTo(t *testing.T, url string) {
	c := fileClient(t, url)
	_, err := files.Put(t.Context(), c, strings.NewReader("a photo"), nil)
	require.NoError(t, err)
	require.NoError(t, c.Close())
}

// emptyFolderOfFiles leaves an empty folder of files, as a failed mount does.
func emptyFolderOfFiles(t *testing.T, data string) {
	dir := filepath.Join(serve.StoreDir(data), "files")
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.Mkdir(dir, 0o700))
}

func TestCheckKnowsWhetherFilesAreInABucket(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	relay := runRelay(t, "--data", data)
	uploadTo(t, relay.url)
	require.Zero(t, relay.end())
	emptyFolderOfFiles(t, data)
	checked := sotto(t, "inbox", "check", data)
	assert.Equal(t, cli.ExitFailed, checked.code)
	assert.Contains(t, checked.errOut, "one stored file is damaged")

	url, stop := new(proxiedBucket).serve(t, data)
	uploadTo(t, url)
	stop()
	checked = sotto(t, "inbox", "check", data)
	assert.Zero(t, checked.code, checked.errOut)
	assert.Contains(t, checked.out, "back up that bucket separately")

	forgetful := sotto(t, "serve", "--listen", "ws://127.0.0.1:0", "--data", data)
	assert.Equal(t, cli.ExitFailed, forgetful.code)
	assert.Contains(t, forgetful.errOut, "files are in a bucket; add its --files")
}

// Neither an embedded relay nor an earlier release records where the files are.
func TestCheckOfAStoreWithoutTheRecord(t *testing.T) {
	t.Parallel()
	data, id := t.TempDir(), testenv.Identity(t)
	require.NoError(t, id.Save(filepath.Join(data, "identity")))
	db, err := disk.Open(serve.StoreDir(data), nil)
	require.NoError(t, err)
	n, err := node.New(node.Config{Identity: id, Store: db, Listeners: []node.Listener{{URL: "ws://127.0.0.1:0"}}})
	require.NoError(t, err)
	uploadTo(t, n.URLs()[0])
	require.NoError(t, n.Close())
	require.NoError(t, db.Close())
	assert.Contains(t, sotto(t, "inbox", "check", data).out, "1 of 1 stored files have all their parts")

	emptyFolderOfFiles(t, data)
	checked := sotto(t, "inbox", "check", data)
	assert.Zero(t, checked.code, checked.errOut)
	assert.Contains(t, checked.out, "they are lost unless the relay keeps them in the bucket")

	require.Zero(t, runRelay(t, "--data", data).end())
	assert.Equal(t, cli.ExitFailed, sotto(t, "inbox", "check", data).code)
}
