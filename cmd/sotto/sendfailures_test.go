package main

import (
	"archive/tar"
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/relaytest"
)

// files lists the user's directory, with the hidden files.
func (u *user) files() (names []string) {
	entries, err := os.ReadDir(u.dir)
	require.NoError(u.t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// sendSlowly starts a transfer of six seconds, and returns after one.
func sendSlowly(t *testing.T, from, to *user, args ...string) (path string, send, recv *running) {
	from.net.Set(relaytest.Faults{Bandwidth: 1 << 20}, relaytest.Faults{Bandwidth: 1 << 20})
	path, _ = large(t, 6<<20)
	recv, send = to.start("", "recv"), from.start("", append([]string{"send", to.address, path}, args...)...)
	time.Sleep(time.Second)
	return path, send, recv
}

func TestFileShrinksDuringTransfer(t *testing.T) {
	simulate(t, func(t *testing.T, ann, bob *user) {
		path, send, recv := sendSlowly(t, ann, bob)
		require.NoError(t, os.Truncate(path, 0))
		assert.Contains(t, send.exits(exitFailed).errOut, "film.mp4 changed while it was being sent")
		assert.Contains(t, recv.exits(0).errOut, "it changed or became unreadable during the transfer")
		assert.Empty(t, bob.files())
	})
}

func TestRecvShowsTheSenderOfALargeFile(t *testing.T) {
	simulate(t, func(t *testing.T, ann, bob *user) {
		_, _, recv := sendSlowly(t, ann, bob)
		assert.Contains(t, recv.exits(0).errOut, ann.address)
	})
}

func TestDiscardRemovesIncompleteFiles(t *testing.T) {
	simulate(t, func(t *testing.T, ann, bob *user) {
		_, send, recv := sendSlowly(t, ann, bob, "--until=read") // so the relay keeps no offer
		send.end()
		time.Sleep(10 * time.Second)
		recv.end()
		assert.Contains(t, bob.succeeds("recv").errOut, "incomplete files hidden in "+bob.dir)
		assert.Len(t, bob.files(), 1)
		bob.succeeds("recv", "--discard")
		assert.Empty(t, bob.files())
	})
}

func TestUnwritableDirectory(t *testing.T) {
	simulate(t, func(t *testing.T, ann, bob *user) {
		path, _ := large(t, maxContent+1)
		recv := bob.start("", "recv", "--dir", filepath.Join(path, "below a file"))
		assert.Contains(t, ann.fails("send", bob.address, path).errOut, "the recipient cannot write to their directory")
		got := recv.exits(exitFailed).errOut
		assert.Contains(t, got, "choose another --dir")
		assert.NotContains(t, got, "stays at the relay")
	})
}

// A changingWriter calls change when it first gets content that contains "log line".
type changingWriter struct {
	bytes.Buffer
	change func() error
}

func (w *changingWriter) Write(b []byte) (int, error) {
	if change := w.change; change != nil && bytes.Contains(b, []byte("log line")) {
		w.change = nil
		if err := change(); err != nil {
			return 0, err
		}
	}
	return w.Buffer.Write(b)
}

func TestFolderChangesWhileItIsRead(t *testing.T) {
	dir, content := t.TempDir(), bytes.Repeat([]byte("log line\n"), 20_000)
	log, other := filepath.Join(dir, "a.log"), filepath.Join(dir, "b")
	archive := func(change func() error) (_ *tar.Reader, warnings string, err error) {
		require.NoError(t, os.WriteFile(log, content, 0o600))
		require.NoError(t, os.WriteFile(other, nil, 0o600))
		var errOut bytes.Buffer
		w := &changingWriter{change: change}
		err = (&program{stderr: &errOut}).writeTar(w, dir, "logs")
		return tar.NewReader(w), errOut.String(), err
	}

	r, warnings, err := archive(func() error { return os.Truncate(log, 1<<20) })
	require.NoError(t, err)
	assert.Contains(t, warnings, "a.log changed while it was being read")
	for range 2 { // the folder, and the log
		_, err = r.Next()
		require.NoError(t, err)
	}
	archived, err := io.ReadAll(r)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(content, archived))

	_, warnings, err = archive(func() error { return os.Remove(other) })
	require.NoError(t, err)
	assert.Contains(t, warnings, other+" is left out")

	_, _, err = archive(func() error { return os.Truncate(log, 0) })
	assert.EqualError(t, err, log+" shrank while it was being read; send the folder again")
}

func TestTransferThatWaitsForTheQuotaNamesIt(t *testing.T) {
	home(t)
	r := serve(t, "--limit", "brep-inbox-per-sender=1")
	_, to := person(t)
	path, _ := large(t, maxContent+1)
	start(t, "send", "--relay", r.url, to, "-m", "the only one").exits(0)
	got := start(t, "send", "--relay", r.url, "--until=read", "--timeout=2s", to, path).exits(exitFailed)
	assert.Regexp(t, "brep-inbox-per-sender.*repeat the command", got.errOut)
}
