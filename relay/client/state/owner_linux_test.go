package state

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRootRewritesTheLogForItsOwner(t *testing.T) {
	const user = 54321
	users, linked, roots := t.TempDir(), t.TempDir(), t.TempDir()
	if os.Geteuid() != 0 || os.Chown(users, user, user) != nil {
		t.Skip("needs root and a second user")
	}
	rewrite := func(dir string) (owner uint32) {
		s, err := Open(dir)
		require.NoError(t, err)
		defer s.Close()
		require.NoError(t, s.log.compact())
		info, err := os.Lstat(filepath.Join(dir, logName))
		require.NoError(t, err)
		return info.Sys().(*syscall.Stat_t).Uid
	}
	assert.EqualValues(t, user, rewrite(users))
	assert.Zero(t, rewrite(roots))

	// The link is gone by the time of the rewrite, but the content is still root's.
	require.NoError(t, os.Chown(linked, user, user))
	link := filepath.Join(linked, logName)
	require.NoError(t, os.Symlink(filepath.Join(roots, logName), link))
	s, err := Open(linked)
	require.NoError(t, err)
	defer s.Close()
	require.NoError(t, os.Remove(link))
	require.NoError(t, s.log.compact())
	info, err := os.Lstat(link)
	require.NoError(t, err)
	assert.Zero(t, info.Sys().(*syscall.Stat_t).Uid)
}
