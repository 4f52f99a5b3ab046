package node

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// How long to wait for other goroutines, and how often to look.
const (
	wait = 30 * time.Second
	tick = 2 * time.Millisecond
)

var quiet = slog.New(slog.DiscardHandler)

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	t.Cleanup(cancel)
	return ctx
}

// start returns a Node that ends with the test. It is in memory unless c has a store.
func start(t *testing.T, c Config) *Node {
	t.Helper()
	if c.Identity == nil {
		c.Identity = testenv.Identity(t)
	}
	if c.Logger == nil {
		c.Logger = quiet
	}
	c.InMemory = c.Store == nil && c.Cluster == nil
	n, err := New(c)
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// mount serves h at a pattern of a host's mux, and returns the host's http URL.
func mount(t *testing.T, pattern string, h http.Handler) string {
	mux := http.NewServeMux()
	mux.Handle(pattern, h)
	host := httptest.NewServer(mux)
	t.Cleanup(host.Close)
	return host.URL
}

func wsURL(url string) string { return "ws" + strings.TrimPrefix(url, "http") }

func login(t *testing.T, url string, id *crypto.Identity) *client.Client {
	t.Helper()
	c, err := client.New(testContext(t), &client.Config{Identity: id, Dial: ws.Dialer(url, nil), Logger: quiet})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func get(t *testing.T, url string) (status int, body string) {
	t.Helper()
	response, err := http.Get(url)
	require.NoError(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return response.StatusCode, string(text)
}

func probe(h http.Handler, path string) (status int, body string) {
	answer := httptest.NewRecorder()
	h.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, path, nil))
	return answer.Code, answer.Body.String()
}

// A testStore is a Store of any two parts.
type testStore struct {
	inbox inbox.Store
	state inbox.State
}

func (s testStore) Inbox() inbox.Store { return s.inbox }
func (s testStore) State() inbox.State { return s.state }

// A logBuffer may be read while it is written to.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

func (b *logBuffer) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(b, &slog.HandlerOptions{Level: slog.LevelWarn}))
}
