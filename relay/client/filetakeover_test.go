package client

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
)

func TestSendFilePathResumesInALaterRun(t *testing.T) {
	testenv.Medium(t)
	bubble(t, func(t *testing.T, r *rig) {
		const size = 24 * filepart.MaxPartSize
		alice, dir, path := testenv.NumberedIdentity(1), t.TempDir(), filepath.Join(t.TempDir(), "a")
		require.NoError(t, os.WriteFile(path, make([]byte, size), 0o600))
		first, fromStart := r.client(alice, nil), 0
		b := r.client(testenv.NumberedIdentity(2), func(c *Config) {
			c.Files = &FilePolicy{Accept: SaveTo(dir, SaveLimits{Total: size}), Event: func(e FileEvent) {
				if e.Done < filepart.MaxPartSize {
					fromStart++
				} else {
					_ = first.Close()
				}
			}}
		})
		require.Error(t, first.SendFilePath(t.Context(), b.Key(), path))
		synctest.Wait()
		require.NoError(t, r.client(alice, nil).SendFilePath(t.Context(), b.Key(), path))
		synctest.Wait()
		require.Equal(t, 1, fromStart)
		saved, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Len(t, saved, 1)
	})
}
