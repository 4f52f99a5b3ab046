//go:build unix

package admin_test

import (
	"context"
	"io/fs"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
)

func listen(t *testing.T, path string, a *admin.Admin) *admin.Socket {
	s, err := admin.Listen(path)
	require.NoError(t, err)
	served := make(chan error, 1)
	go func() { served <- s.Serve(a) }()
	t.Cleanup(func() {
		s.Close()
		assert.NoError(t, <-served)
	})
	return s
}

func TestSocket(t *testing.T) {
	t.Chdir(t.TempDir())
	r := start(t, new(relay.Server))
	callFails := func(path, want string) {
		t.Helper()
		_, err := admin.Client{Socket: path}.Bans(t.Context())
		assert.ErrorContains(t, err, want)
	}
	listenFails := func(path, want string) {
		t.Helper()
		_, err := admin.Listen(path)
		assert.ErrorContains(t, err, want)
	}

	const path = "@admin" // a file, not an abstract socket
	callFails(path, "check that the relay is running")
	crashed, err := net.ListenUnix("unix", &net.UnixAddr{Name: "./" + path, Net: "unix"})
	require.NoError(t, err)
	crashed.SetUnlinkOnClose(false)
	require.NoError(t, crashed.Close())
	callFails(path, "no longer running")

	s := listen(t, path, r.Admin)
	info, err := os.Stat(path)
	require.NoError(t, err)
	assert.Equal(t, fs.ModeSocket|0o600, info.Mode())
	listenFails(path, "is in use")
	_, err = admin.Client{Socket: path}.Ban(t.Context(), name("\xffeve"), 0)
	require.NoError(t, err)
	bans, err := admin.Client{Socket: path}.Bans(t.Context())
	require.NoError(t, err)
	require.Len(t, bans, 1)
	assert.Equal(t, name("\xffeve").Address, bans[0].Address)
	s.Close()
	assert.NoFileExists(t, path)

	s = listen(t, "file", r.Admin)
	require.NoError(t, os.WriteFile("new", []byte("precious"), 0o600))
	require.NoError(t, os.Rename("new", "file"))
	s.Close()
	listenFails("file", "is not a socket")
	callFails("file", "is not a socket")
	assert.FileExists(t, "file")

	listenFails("missing/admin", "the directory missing does not exist")
	listenFails(strings.Repeat("x", 108), "choose a shorter")
	callFails(strings.Repeat("x", 108), "choose a shorter")
}

func TestCloseInterruptsBackup(t *testing.T) {
	t.Chdir(t.TempDir())
	r, began := start(t, new(relay.Server)), make(chan struct{})
	s := listen(t, "admin", admin.New(admin.Config{Server: r.srv, Identity: r.id, Store: backupFunc(func(ctx context.Context, _ string) error {
		close(began)
		<-ctx.Done()
		return ctx.Err()
	})}))
	result := make(chan error, 1)
	go func() { result <- admin.Client{Socket: "admin"}.Backup(t.Context(), "backup") }()
	<-began
	s.Close()
	assert.NoDirExists(t, "backup")
	assert.Error(t, <-result)
}
