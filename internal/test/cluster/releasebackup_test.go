//go:build (long || medium) && unix

package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/test/compat"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
)

// A released relay cannot say whether it uses a bucket, so its backups without files succeed, but replace none with files.
func TestReleasedRelayIsBackedUp(t *testing.T) {
	t.Parallel()
	compat.Each(t, compat.WithMoves, func(t *testing.T, released string) {
		sockets, err := os.MkdirTemp("", "sotto") // t.TempDir may be too long for a socket
		require.NoError(t, err)
		defer os.RemoveAll(sockets)
		socket, data, dir := filepath.Join(sockets, "admin"), t.TempDir(), t.TempDir()
		backUp := func(program string) string {
			operator := &person{t: t, program: program, home: t.TempDir()}
			return string(operator.run("admin", "backup", dir, "--keep", "1", "--admin", socket))
		}

		relay := servetest.Serve(t, "--data", data, "--admin", socket)
		upload(t, userAt(t, relay.Addr), 100, nil)
		assert.Contains(t, backUp(released), "complete and checked")
		relay.Stop()

		servetest.ServeWith(t, released, "--data", data, "--admin", socket)
		assert.Contains(t, backUp(servetest.Program(t)), "complete and checked")
		require.NoError(t, os.RemoveAll(filepath.Join(data, "store", "files")))
		for range 2 {
			assert.NotContains(t, backUp(servetest.Program(t)), "complete")
		}
		kept, err := filepath.Glob(filepath.Join(dir, "sotto-*"))
		require.NoError(t, err)
		require.Len(t, kept, 2)
		assert.DirExists(t, filepath.Join(kept[0], "store", "files"))
	})
}
