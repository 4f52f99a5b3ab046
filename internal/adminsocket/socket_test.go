//go:build unix

package adminsocket

import (
	"context"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func newServer(t *testing.T) *relay.Server {
	srv := &relay.Server{Logger: slog.New(slog.DiscardHandler)}
	t.Cleanup(func() { _ = srv.Close() })
	return srv
}

type backupFunc func(ctx context.Context, dir string) error

func (f backupFunc) Backup(ctx context.Context, dir string) error { return f(ctx, dir) }

func listen(t *testing.T, path string, a *admin.Admin) *Socket {
	s, err := Listen(path)
	require.NoError(t, err)
	served := make(chan error, 1)
	go func() { served <- s.Serve(a, slog.New(slog.DiscardHandler)) }()
	t.Cleanup(func() {
		s.Close()
		assert.NoError(t, <-served)
	})
	return s
}

func TestSocket(t *testing.T) {
	t.Chdir(t.TempDir())
	a := admin.New(admin.Config{Server: newServer(t)})
	eve := admin.Target{Address: relay.Address{Realm: relay.RealmJSON, Name: "\xffeve"}}
	callFails := func(path, want string) {
		t.Helper()
		_, err := Client{Socket: path}.Bans(t.Context())
		assert.ErrorContains(t, err, want)
	}
	listenFails := func(path, want string) {
		t.Helper()
		_, err := Listen(path)
		assert.ErrorContains(t, err, want)
	}

	const path = "@admin" // a file, not an abstract socket
	callFails(path, "check that the relay is running")
	crashed, err := net.ListenUnix("unix", &net.UnixAddr{Name: "./" + path, Net: "unix"})
	require.NoError(t, err)
	crashed.SetUnlinkOnClose(false)
	require.NoError(t, crashed.Close())
	callFails(path, "no longer running")

	s := listen(t, path, a)
	info, err := os.Stat(path)
	require.NoError(t, err)
	assert.Equal(t, fs.ModeSocket|0o600, info.Mode())
	listenFails(path, "is in use")
	_, err = Client{Socket: path}.Ban(t.Context(), eve, 0)
	require.NoError(t, err)
	bans, err := Client{Socket: path}.Bans(t.Context())
	require.NoError(t, err)
	require.Len(t, bans, 1)
	assert.Equal(t, eve.Address, bans[0].Address)
	s.Close()
	assert.NoFileExists(t, path)

	s = listen(t, "file", a)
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
	began := make(chan struct{})
	store := backupFunc(func(ctx context.Context, _ string) error {
		close(began)
		<-ctx.Done()
		return ctx.Err()
	})
	s := listen(t, "admin", admin.New(admin.Config{Server: newServer(t), Identity: testenv.Identity(t), Store: store}))
	result := make(chan error, 1)
	go func() { result <- Client{Socket: "admin"}.Backup(t.Context(), "backup") }()
	<-began
	s.Close()
	assert.NoDirExists(t, "backup")
	assert.Error(t, <-result)
}
