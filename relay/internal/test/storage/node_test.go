package storage

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/node"
)

// testContext returns a context that ends a test which hangs.
func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// start returns a Node that ends with the test. It is in memory unless c has a store.
func start(t *testing.T, c node.Config) *node.Node {
	t.Helper()
	if c.Identity == nil {
		c.Identity = testenv.Identity(t)
	}
	if c.Logger == nil {
		c.Logger = quiet
	}
	c.InMemory = c.Store == nil && c.Cluster == nil
	n, err := node.New(c)
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Close() })
	return n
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

// An unreadableState cannot list any bucket.
type unreadableState struct{ inbox.State }

func (unreadableState) Range(context.Context, string, string) iter.Seq2[inbox.Item, error] {
	return func(yield func(inbox.Item, error) bool) { yield(inbox.Item{}, errors.New("input/output error")) }
}

func TestNodeStartsWhileItsStateCannotBeRead(t *testing.T) {
	t.Parallel()
	db := openDisk(t, t.TempDir())
	n := start(t, node.Config{Store: testStore{db.Inbox(), unreadableState{db.State()}}, Files: db.Files()})
	answer := httptest.NewRecorder()
	n.Health().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/healthz", nil))
	require.Equal(t, http.StatusOK, answer.Code)
}

func TestNewRefusesAStoreWithoutItsWrapper(t *testing.T) {
	t.Parallel()
	db := openDisk(t, t.TempDir())
	hooks := inbox.Hooks{
		Encode: func(_ inbox.Address, data []byte) []byte { return append([]byte("+"), data...) },
		Decode: func(_ inbox.Address, data []byte) ([]byte, error) { return data[1:], nil },
	}
	wrapped := node.Config{Store: testStore{inbox.Wrap(db.Inbox(), hooks), db.State()}}
	require.NoError(t, start(t, wrapped).Close())
	_, err := node.New(node.Config{Identity: testenv.Identity(t), Store: db, Logger: quiet})
	require.ErrorContains(t, err, "written with other hooks")

	n := start(t, wrapped)
	inboxes, err := n.Admin().Inboxes(t.Context(), 10)
	require.NoError(t, err)
	require.Empty(t, inboxes.Inboxes, "the sample is nobody's mail")
	logs, err := n.Admin().Logs(t.Context(), 10)
	require.NoError(t, err)
	require.Empty(t, logs.Logs)
	require.Zero(t, n.Server().Stats().Held)
}
