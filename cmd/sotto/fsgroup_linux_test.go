//go:build long || medium

package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// applyFSGroup changes the modes in a volume as Kubernetes does at each mount.
func applyFSGroup(t *testing.T, volume string) {
	require.NoError(t, filepath.Walk(volume, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		mode := info.Mode() | 0o660
		if info.IsDir() {
			mode |= fs.ModeSetgid | 0o110
		}
		return os.Chmod(path, mode)
	}))
}

func TestClientOnAVolumeWithFSGroup(t *testing.T) {
	t.Parallel()
	home(t)
	r, volume := runRelay(t), t.TempDir()
	identity, roomKey := filepath.Join(volume, "identity"), filepath.Join(volume, "room-key")
	env := environment{"SOTTO_IDENTITY": identity, "SOTTO_RELAY": r.url}
	succeeds(t, env, "id")
	succeeds(t, env, "group", "create", "team")
	succeeds(t, env, "chat", "lobby", "--new-key", roomKey)
	applyFSGroup(t, volume)

	for _, args := range [][]string{{"id"}, {"recv"}, {"post", "team", "-m", "hello"}} {
		got := sottoIn(t, "", env, args...)
		assert.Zero(t, got.code, got.errOut)
		assert.Contains(t, got.errOut, identity+" (mode 0660) is accessible to its group")
	}
	got := sottoIn(t, "", env, "chat", "lobby", "--key", roomKey)
	assert.Zero(t, got.code, got.errOut)
	assert.Contains(t, got.errOut, roomKey+" (mode 0660) is accessible to its group")

	require.NoError(t, os.Chmod(identity, 0o664))
	got = sottoIn(t, "", env, "recv")
	assert.NotZero(t, got.code)
	assert.Contains(t, got.errOut, "other users have access")
	assert.NotContains(t, got.errOut, "fsGroup")
}

func TestRelayOnAVolumeWithFSGroup(t *testing.T) {
	t.Parallel()
	o, data := newOperator(t), t.TempDir()
	dir := filepath.Join(data, "backups")
	// No client connects to this listener, so the authority is not asked.
	acme := "tls://127.0.0.1:0?acme=relay.example&directory=https://127.0.0.1:1/&cache=" + filepath.Join(data, "acme")
	r := runRelay(t, "--admin", o.socket, "--data", data, "--listen", acme)
	o.datedBackup(dir, "1")
	require.Zero(t, r.end())
	applyFSGroup(t, data)

	r = runRelay(t, "--admin", o.socket, "--data", data, "--listen", acme)
	assert.Contains(t, r.errOut.String(), "the directory of certificates is accessible to its group")
	assert.Contains(t, backupsFinding(t, runRelay(t), dir).Text, "only backups with another key")
}
