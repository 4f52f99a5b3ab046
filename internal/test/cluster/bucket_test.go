//go:build (long || medium) && unix

package cluster

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob/s3"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/s3test"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client/files"
)

// A bucket is shared by the tests of --files, each of which has its own prefixes.
type bucket struct {
	*s3test.Server
	all *s3.Store // without a prefix
}

func TestFilesInBucket(t *testing.T) {
	server := s3test.Launch(t) // it gets ready while the sequential tests run
	t.Parallel()
	server.AwaitReady()
	all, err := s3.Open(t.Context(), server.URL(""))
	require.NoError(t, err)
	defer all.Close()
	b := bucket{server, all}

	var running sync.WaitGroup
	for name, test := range map[string]func(*testing.T){
		"killed nodes": b.killNodes, "expiry": b.expire, "moving": b.move, "wrong settings": b.refuseSettings,
	} {
		running.Go(func() { t.Run(name, test) })
	}
	running.Wait()
	t.Run("outage", b.pause)
}

// objects counts those with a prefix.
func (b bucket) objects(t *testing.T, prefix string) (n int) {
	for _, err := range b.all.List(t.Context(), prefix) {
		require.NoError(t, err)
		n++
	}
	return n
}

func (b bucket) killNodes(t *testing.T) {
	nodes := servetest.StartCluster(t, servetest.Thrice(pgtest.Shared(t).URL()), "--files", b.URL("killed"))
	_, addr := servetest.StartBalancer(t, nodes)
	alive := slices.Clone(nodes)
	killServing := func(direction string) event {
		return func() {
			i := slices.IndexFunc(alive, func(p *servetest.Process) bool { return hasTransferred(p, direction) })
			require.GreaterOrEqual(t, i, 0, "no node serves the %s", direction)
			alive[i].Kill()
			alive = slices.Delete(alive, i, i+1)
		}
	}
	user := userAt(t, addr)
	file := upload(t, user, largeSize(), killServing("upload"))
	file.download(t, user, killServing("download"))
	require.True(t, hasTransferred(alive[0], "download"), "the download was complete before the kill")

	other := nodes[(slices.Index(nodes, alive[0])+1)%len(nodes)]
	other.Start()
	require.Greater(t, b.objects(t, "killed"), largeSize()>>20)
	require.NoError(t, files.Erase(patiently(t), userAt(t, other.Addr).Client, file.ref.Token()))
	file.isGone(t, user)
	servetest.Eventually(t, "the objects are deleted", func() bool { return b.objects(t, "killed") == 0 })
}

func (b bucket) expire(t *testing.T) {
	node := servetest.StartCluster(t, []string{pgtest.Shared(t).URL()}, append(shortLived, "--files", b.URL("expiring"))...)[0]
	user := userAt(t, node.Addr)
	file := upload(t, user, 2*smallSize, func() {
		servetest.Eventually(t, "a segment is in the bucket", func() bool { return b.objects(t, "expiring") > 0 })
	})
	servetest.Eventually(t, "the objects are deleted", func() bool { return b.objects(t, "expiring") == 0 })
	file.isGone(t, user)
}

// move follows the advice for taking the files of --data to a bucket, at the same relay and in a cluster.
func (b bucket) move(t *testing.T) {
	operator := &person{t: t, program: servetest.Program(t), home: t.TempDir()}
	data := t.TempDir()
	local := filepath.Join(data, "store", "files")
	copyTo := func(prefix string) {
		for _, name := range localSegments(data) {
			segment, err := os.ReadFile(filepath.Join(local, name))
			require.NoError(t, err)
			require.NoError(t, b.all.Put(t.Context(), prefix+"/"+name, segment))
		}
	}
	relay := servetest.Serve(t, "--data", data)
	file := upload(t, userAt(t, relay.Addr), smallSize, nil)
	relay.Kill()

	database := []string{"--cluster", pgtest.Shared(t).URL(), "--cluster-schema", pgtest.Schema()}
	assert.Contains(t, string(operator.run(append([]string{"cluster", "import", data}, database...)...)), "copy the contents of "+local+" into")
	copyTo("imported")
	node := servetest.Serve(t, append(database, "--identity", filepath.Join(data, "identity"), "--files", b.URL("imported"))...)
	file.download(t, userAt(t, node.Addr), nil)

	const advice = "copy the contents of this directory into the bucket's prefix"
	relay = servetest.Serve(t, "--data", data, "--files", b.URL("moved"))
	user := userAt(t, relay.Addr)
	file.isGone(t, user)
	copyTo("moved")
	require.NoError(t, os.RemoveAll(local))
	file.download(t, user, nil)
	assert.Contains(t, relay.Stop(), advice)

	sockets, err := os.MkdirTemp("", "sotto") // t.TempDir may be too long for a socket
	require.NoError(t, err)
	defer os.RemoveAll(sockets)
	socket, backup := filepath.Join(sockets, "admin"), t.TempDir()
	relay = servetest.Serve(t, "--data", data, "--files", b.URL("moved"), "--admin", socket)
	assert.Contains(t, string(operator.run("admin", "backup", backup, "--admin", socket)), "back up that bucket separately")
	assert.NotContains(t, relay.Stop(), advice)
	file.download(t, userAt(t, servetest.Serve(t, "--data", backup, "--files", b.URL("moved")).Addr), nil)
}

func (b bucket) refuseSettings(t *testing.T) {
	serve := exec.CommandContext(patiently(t), servetest.Program(t), "serve", "--listen", "ws://127.0.0.1:0", "--data", t.TempDir(), "--files", b.URL("refused"))
	serve.Env = append(s3test.Env(), "AWS_ACCESS_KEY_ID="+s3test.ReadOnlyKey)
	out, err := serve.CombinedOutput()
	require.Error(t, err)
	assert.Regexp(t, "^sotto: --files: .* allow these credentials s3:PutObject", string(out))
	assert.NotContains(t, string(out), s3test.SecretKey)
}

func (b bucket) pause(t *testing.T) {
	ctx := patiently(t)
	node := servetest.StartCluster(t, []string{pgtest.Shared(t).URL()}, "--files", b.URL("paused"))[0]
	ann, bob := userAt(t, node.Addr), userAt(t, node.Addr)
	file := storedFile{content: randomContent(t, 4*smallSize)}
	halfway, paused, done := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		var err error
		file.ref, err = files.Put(ctx, ann.Client, interrupted(bytes.NewReader(file.content), len(file.content), func() {
			close(halfway)
			select {
			case <-paused:
			case <-ctx.Done():
			}
		}), nil)
		done <- err
	}()
	select {
	case <-halfway:
	case err := <-done:
		t.Fatal("the upload has ended early:", err)
	}
	b.Pause()
	close(paused)
	servetest.Eventually(t, "the node waits for the bucket", func() bool {
		return strings.Contains(node.Scrape("/debug/pprof/goroutine?debug=1"), "blob/s3.(*Store)")
	})
	converse(t, ann, bob)

	late := servetest.Serve(t, "--data", t.TempDir(), "--files", b.URL("late"))
	cat := userAt(t, late.Addr)
	converse(t, cat, userAt(t, late.Addr))
	require.Empty(t, done)

	b.Resume()
	require.NoError(t, <-done)
	file.download(t, bob, nil)
	upload(t, cat, smallSize, nil).download(t, cat, nil)
	assert.GreaterOrEqual(t, b.objects(t, "late"), 2) // the check at its start may have left another
	assert.Contains(t, late.Stop(), "starting although the bucket of --files does not work")
}
