//go:build long || medium

package mail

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

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
)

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
		err = writeTar(&console.Console{Stderr: &errOut}, w, dir, "logs")
		return tar.NewReader(w), errOut.String(), err
	}

	r, warnings, err := archive(func() error { return os.Truncate(log, 1<<20) })
	require.NoError(t, err)
	assert.Contains(t, warnings, "a.log grew while it was being read")
	for range 2 { // the folder, and the log
		_, err = r.Next()
		require.NoError(t, err)
	}
	archived, err := io.ReadAll(r)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(content, archived))

	_, warnings, err = archive(func() error { return os.Remove(other) })
	require.NoError(t, err)
	assert.Contains(t, warnings, "logs/b is left out")

	_, _, err = archive(func() error { return os.Truncate(log, 0) })
	assert.EqualError(t, err, "logs/a.log: it changed while it was being read")

	_, _, err = archive(func() error { return os.Chtimes(log, time.Time{}, time.Unix(1, 0)) })
	assert.EqualError(t, err, "logs/a.log: it changed while it was being read", "it may have been rewritten")
}
