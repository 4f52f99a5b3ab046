//go:build (long || medium) && unix

package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/transport/ws"
)

// largeSize is such that a transfer is far from its end at halfway, despite what it has in flight.
func largeSize() int {
	if testenv.Quick() {
		return 20e6
	}
	return 200e6
}

const smallSize = 1_500_000 // two segments

// shortLived are the flags of a relay whose files expire at once.
var shortLived = []string{"--limit", "file-ttl=1s", "--limit", "purge-interval=100ms"}

func randomContent(t *testing.T, size int) []byte {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], testenv.Rand(t).Uint64())
	content := make([]byte, size)
	_, _ = rand.NewChaCha8(seed).Read(content)
	return content
}

func patiently(t *testing.T) context.Context {
	patience := 2 * servetest.Patience
	if !testenv.Quick() {
		patience *= 5 // for largeSize
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

func userAt(t *testing.T, addr string) servetest.User {
	return servetest.Connect(t, testenv.Identity(t), ws.Dialer("ws://"+addr, nil))
}

// An event is an empty reader that calls a function, unless it is nil.
type event func()

func (e event) Read([]byte) (int, error) {
	if e != nil {
		e()
	}
	return 0, io.EOF
}

// interrupted returns a reader of size bytes from r, with an event after half of them.
func interrupted(r io.Reader, size int, halfway event) io.Reader {
	return io.MultiReader(io.LimitReader(r, int64(size/2)), halfway, r)
}

// A storedFile is a reference and what it must yield.
type storedFile struct {
	ref     files.Ref
	content []byte
}

func upload(t *testing.T, by servetest.User, size int, halfway event) storedFile {
	t.Helper()
	content := randomContent(t, size)
	ref, err := files.Put(patiently(t), by.Client, interrupted(bytes.NewReader(content), size, halfway), nil)
	require.NoError(t, err)
	return storedFile{ref, content}
}

func (s storedFile) download(t *testing.T, by servetest.User, halfway event) {
	t.Helper()
	f, err := files.Open(patiently(t), by.Client, s.ref)
	require.NoError(t, err)
	defer f.Close()
	got := bytes.NewBuffer(make([]byte, 0, len(s.content)+bytes.MinRead))
	_, err = got.ReadFrom(interrupted(f, len(s.content), halfway))
	require.NoError(t, err)
	require.True(t, bytes.Equal(s.content, got.Bytes()), "the content differs")
}

func (s storedFile) isGone(t *testing.T, by servetest.User) {
	t.Helper()
	_, err := files.Open(patiently(t), by.Client, s.ref)
	require.ErrorIs(t, err, files.ErrNotFound)
}

// hasTransferred reports whether a process has served any "upload" or "download" since it started.
func hasTransferred(p *servetest.Process, direction string) bool {
	return captures(`(?m)^sotto_file_transferred_bytes_total\{direction="`+direction+`"\} (.*)`, p.Scrape("/metrics"))[0] != "0"
}

// localSegments returns the names of all that a relay keeps for files in its --data, including temporary ones.
func localSegments(data string) (names []string) {
	root := filepath.Join(data, "store", "files")
	_ = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			names = append(names, strings.TrimPrefix(path, root+"/"))
		}
		return nil
	})
	return names
}

// converse has a user exchange letters and the messages of a new chat with another.
func converse(t *testing.T, ann, bob servetest.User) {
	t.Helper()
	ctx := patiently(t)
	for _, pair := range [][2]servetest.User{{ann, bob}, {bob, ann}} {
		_, err := pair[0].Send(ctx, pair[1].Key, client.Text("hello"))
		require.NoError(t, err)
		for letter, err := range pair[1].Messages(ctx) {
			require.NoError(t, err)
			require.Equal(t, "hello", letter.Text())
			break
		}
	}
	_, err := ann.Send(ctx, testenv.Identity(t).Public(), client.Text("for later"), client.Until(client.Stored))
	require.NoError(t, err)

	group, err := ann.NewGroup(ctx)
	require.NoError(t, err)
	require.NoError(t, group.Add(ctx, bob.Key))
	var chat *history.Log
	for _, g := range []*client.Group{bob.Group(group.Owner(), group.ID()), group} {
		chat, err = history.Open(ctx, g, "chat", nil)
		require.NoError(t, err)
		require.NoError(t, chat.Append(ctx, []byte("hello")))
	}
	for entry, err := range chat.Read(ctx, history.Cursor{}) {
		require.NoError(t, err)
		if entry.From == bob.Key {
			require.Equal(t, [][]byte{[]byte("hello")}, entry.Items)
			break
		}
	}
}

func TestFilesAcrossKills(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	relay := servetest.Serve(t, "--data", t.TempDir())
	restart := func() { relay.Kill(); relay.Start() }
	file := upload(t, userAt(t, relay.Addr), largeSize(), func() {
		require.True(t, hasTransferred(relay, "upload"))
		restart()
	})
	restart() // right after the confirmation
	file.download(t, userAt(t, relay.Addr), restart)
	assert.True(t, hasTransferred(relay, "download"), "the download was complete before the kill")
}

func TestExpiredFilesLeaveTheDisk(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	data := t.TempDir()
	user := userAt(t, servetest.Serve(t, append(shortLived, "--data", data)...).Addr)
	file := upload(t, user, 2*smallSize, func() {
		servetest.Eventually(t, "a segment is on the disk", func() bool { return localSegments(data) != nil })
	})
	servetest.Eventually(t, "the segments are deleted", func() bool { return localSegments(data) == nil })
	file.isGone(t, user)
}

func TestClusterWithoutFiles(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	node := servetest.StartCluster(t, []string{pgtest.Shared(t).URL()})[0]
	_, err := files.Put(patiently(t), userAt(t, node.Addr).Client, strings.NewReader("hello"), nil)
	assert.ErrorIs(t, err, files.ErrUnsupported)
	assert.Equal(t, 1, strings.Count(node.Stop(), "has no stored files"))
}
