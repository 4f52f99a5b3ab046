package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/relay/policy"
)

// TestMeshUnderPrefixWithoutRun links two relays that are only mounted.
func TestMeshUnderPrefixWithoutRun(t *testing.T) {
	ctx, oakID, elmID := testContext(t), testenv.Identity(t), testenv.Identity(t)
	oak := start(t, Config{Identity: oakID, Mesh: &mesh.Config{Admission: mesh.Closed{elmID.Public()}}})
	oakURL := wsURL(mount(t, "/oak/", oak.Handler())) + "/oak/"
	key := oakID.Public()
	elm := start(t, Config{Identity: elmID, Mesh: &mesh.Config{Peers: []mesh.Peer{{Address: oakURL, Key: &key}}, PrivateAddresses: true}})
	elmURL := wsURL(mount(t, "/elm/", http.StripPrefix("/elm", elm.Handler()))) + "/elm/brep"
	require.Eventually(t, func() bool { return oak.Mesh().Stats().Links == 1 && elm.Mesh().Stats().Links == 1 }, wait, tick)

	bobID := testenv.Identity(t)
	ann, bob := login(t, oakURL, testenv.Identity(t)), login(t, elmURL, bobID)
	require.Eventually(t, func() bool { return elm.Mesh().Stats().Attached == 1 }, wait, tick)
	_, err := ann.Send(ctx, bobID.Public(), client.Text("hello"))
	require.NoError(t, err)
	for letter, err := range bob.Messages(ctx) {
		require.NoError(t, err)
		assert.Equal(t, "hello", letter.Text())
		break
	}
}

// TestShutdownEndsMountedLongPolls: they would otherwise hold up the host's http.Server.
func TestShutdownEndsMountedLongPolls(t *testing.T) {
	ctx, n := testContext(t), start(t, Config{Contacts: mailbox.Open{}})
	base := mount(t, "/", n.Handler())
	id := testenv.Identity(t)
	box, err := mailbox.NewClient(&mailbox.ClientOptions{URL: base, Identity: id})
	require.NoError(t, err)
	polling, stop := context.WithCancel(ctx)
	received, ended := make(chan struct{}, 9), make(chan error)
	go func() {
		ended <- box.Stream(polling, func(context.Context, *mailbox.Letter) error { received <- struct{}{}; return nil })
	}()
	active := func() int {
		n.mailbox.mu.Lock()
		defer n.mailbox.mu.Unlock()
		return n.mailbox.active
	}
	_, err = box.Store(ctx, id.Public(), "blob")
	require.NoError(t, err)
	<-received

	require.NoError(t, n.Shutdown(ctx))
	assert.Zero(t, active())
	status, body := get(t, base+"/relay/key")
	assert.Equal(t, http.StatusServiceUnavailable, status)
	assert.Contains(t, body, "shutting down")
	stop()
	<-ended
}

func TestRunEndsWithContextOrShutdown(t *testing.T) {
	for _, byContext := range []bool{true, false} {
		n := start(t, Config{Listeners: []Listener{{URL: "ws://127.0.0.1:0"}, {URL: "tcp://127.0.0.1:0"}, {URL: "udp://127.0.0.1:0"}}, Mesh: &mesh.Config{}})
		require.Len(t, n.UDPListeners(), 1)
		require.NoError(t, login(t, n.URLs()[0], testenv.Identity(t)).Close())
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- n.Run(ctx) }()
		if byContext {
			cancel()
		} else {
			assert.NoError(t, n.Shutdown(ctx))
		}
		assert.NoError(t, <-ended)
		cancel()
		_, body := probe(n.Health(), "/readyz")
		assert.Equal(t, "draining\n", body)
	}
}

func TestFailureIsReported(t *testing.T) {
	var log logBuffer
	n := start(t, Config{Listeners: []Listener{{URL: "ws://127.0.0.1:0"}}, Logger: log.logger()})
	require.NoError(t, n.listeners[0].stream.Close())
	<-n.alive.Done()
	status, _ := probe(n.Handler(), "/readyz")
	assert.Equal(t, http.StatusServiceUnavailable, status)
	assert.Contains(t, log.String(), "the listener ws://127.0.0.1:0 has failed")
	assert.ErrorIs(t, n.Run(t.Context()), net.ErrClosed)
}

func TestListenersOpenAllOrNone(t *testing.T) {
	taken := start(t, Config{Listeners: []Listener{{URL: "tcp://127.0.0.1:0"}}}).URLs()[0]
	free := Listener{URL: "ws://" + testenv.FreeAddress(t)}
	_, err := New(Config{Identity: testenv.Identity(t), InMemory: true, Listeners: []Listener{free, {URL: taken}}})
	assert.ErrorContains(t, err, "cannot listen on "+taken)
	assert.Equal(t, []string{free.URL}, start(t, Config{Listeners: []Listener{free}}).URLs())
}

func TestReloadContinuesAfterFailure(t *testing.T) {
	path, key := filepath.Join(t.TempDir(), "contacts"), testenv.Identity(t).Public()
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	contacts, err := policy.OpenKeyFile(path)
	require.NoError(t, err)
	broken := errors.New("broken")
	n := start(t, Config{Contacts: contacts, Reloaders: []func() error{func() error { return broken }}})

	require.NoError(t, os.WriteFile(path, []byte(key.String()), 0o600))
	assert.ErrorIs(t, n.Reload(), broken)
	known, err := contacts.Known(t.Context(), key)
	assert.NoError(t, err)
	assert.True(t, known)
}

func TestHealth(t *testing.T) {
	for _, c := range []struct {
		load     relay.Tier
		draining bool
		status   int
		want     string
	}{
		{relay.Normal, false, 200, "ready\n"},
		{relay.Degraded, false, 200, "ready\n"},
		{relay.Overloaded, false, 503, "overloaded\n"},
		{relay.Overloaded, true, 503, "draining\n"},
		{relay.Normal, true, 503, "draining\n"},
	} {
		h := &health{joined: func() error { return nil }, load: func() relay.Tier { return c.load }}
		h.draining.Store(c.draining)
		status, body := probe(h, "/readyz")
		assert.Equal(t, c.status, status)
		assert.Equal(t, c.want, body)
		status, _ = probe(h, "/healthz")
		assert.Equal(t, 200, status, "a restart would not help")
	}
}

func TestWebServerBoundsRequests(t *testing.T) {
	s := newWebServer(nil, quiet)
	for _, bound := range []time.Duration{s.ReadHeaderTimeout, s.ReadTimeout, s.WriteTimeout, s.IdleTimeout} {
		assert.NotZero(t, bound)
	}
	assert.Equal(t, 16<<10, s.MaxHeaderBytes)
}

// A failingListener returns its errors from Accept, and is then closed.
type failingListener struct {
	net.Listener
	errs []error
}

func (l *failingListener) Accept() (net.Conn, error) {
	if len(l.errs) == 0 {
		return nil, net.ErrClosed
	}
	err := l.errs[0]
	l.errs = l.errs[1:]
	return nil, err
}

// TestAcceptFails: the operator hears of a web listener without file descriptors, but not of one
// that is closed.
func TestAcceptFails(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer inner.Close()
	var log logBuffer
	full := &net.OpError{Op: "accept", Net: "tcp", Err: os.NewSyscallError("accept4", syscall.EMFILE)}
	l := loggingListener{&failingListener{inner, []error{full, full}}, log.logger()}
	assert.ErrorIs(t, newWebServer(nil, log.logger()).Serve(l), net.ErrClosed)
	assert.Equal(t, 2, strings.Count(log.String(), "too many open files"), log.String())
	assert.Equal(t, 2, strings.Count(log.String(), "\n"), log.String())
}
