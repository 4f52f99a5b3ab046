package main

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

// A user runs commands over a simulated link to a relay with default limits.
type user struct {
	t                      *testing.T
	identity, address, dir string
	relayKey               crypto.PublicKey
	relay                  *simulatedRelay
	net                    *relaytest.Network
	dial                   transport.Dialer
	status                 atomic.Int32 // if not zero, a proxy answers with this HTTP status
}

// simulate runs a test with two users in a synctest bubble.
func simulate(t *testing.T, test func(t *testing.T, ann, bob *user)) {
	simulateWith(t, relay.DialectLimits{}, test)
}

// simulateWith is simulate at a relay with other limits.
func simulateWith(t *testing.T, limits relay.DialectLimits, test func(t *testing.T, ann, bob *user)) {
	simulateLimited(t, relay.Limits{Dialects: map[string]relay.DialectLimits{"brep": limits}}, test)
}

// simulateExpiring is like simulate, at a relay that keeps letters for a week, and logs for 90 days.
func simulateExpiring(t *testing.T, test func(t *testing.T, ann, bob *user)) {
	const day = 24 * time.Hour
	simulateLimited(t, relay.Limits{LogTTL: 90 * day, Dialects: map[string]relay.DialectLimits{"brep": {InboxTTL: 7 * day}}}, test)
}

func simulateLimited(t *testing.T, limits relay.Limits, test func(t *testing.T, ann, bob *user)) {
	home(t)
	synctest.Test(t, func(t *testing.T) {
		r := &simulatedRelay{
			id: testenv.Identity(t), limits: limits,
			inbox: inbox.NewMemory(nil), state: inbox.NewMemoryState(nil),
		}
		r.start()
		t.Cleanup(func() {
			_ = r.server.Close()
			time.Sleep(time.Minute) // for connections that linger
		})
		ann, bob := newUser(t, r), newUser(t, r)
		ann.relayKey, bob.relayKey = r.id.Public(), r.id.Public()
		ann.relay, bob.relay = r, r
		test(t, ann, bob)
	})
}

// A simulatedRelay keeps its stores across restarts.
type simulatedRelay struct {
	id      *crypto.Identity
	limits  relay.Limits
	inbox   inbox.Store
	state   inbox.State
	server  *relay.Server
	handler atomic.Value

	configure func(*relay.Server) // may be nil
}

func (r *simulatedRelay) start() {
	r.server = &relay.Server{Inbox: struct{ inbox.Store }{r.inbox}, State: r.state, Logger: slog.New(slog.DiscardHandler)}
	r.server.Limits = r.limits
	if r.configure != nil {
		r.configure(r.server)
	}
	r.handler.Store(ws.Handler(r.server.Speak(brep.Dialect{Identity: r.id, Durable: true, Logs: true}), nil))
}

func (r *simulatedRelay) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	r.handler.Load().(http.Handler).ServeHTTP(w, req)
}

// skip lets a long time pass. The relay is stopped meanwhile, since its timers would make that slow.
func (r *simulatedRelay) skip(d time.Duration) {
	_ = r.server.Close()
	time.Sleep(d)
	r.start()
}

func newUser(t *testing.T, relay http.Handler) *user {
	u, l := &user{t: t, net: relaytest.NewNetwork(t, 1), dir: t.TempDir()}, relaytest.NewListener()
	u.identity, u.address = person(t)
	u.dial = ws.Dialer(account.DefaultRelay, &ws.DialOptions{Dial: u.net.Dial(l.Dial)})
	web := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if status := u.status.Load(); status != 0 {
			w.WriteHeader(int(status))
			return
		}
		relay.ServeHTTP(w, r)
	})}
	go func() { _ = web.Serve(l) }()
	t.Cleanup(func() { _ = web.Close() })
	return u
}

// throttle limits the link to 64 kbit/s with a round trip of 600 ms.
func (u *user) throttle(buffer int) {
	f := relaytest.Faults{Bandwidth: 8000, Delay: 300 * time.Millisecond, Buffer: buffer}
	u.net.Set(f, f)
}

func (u *user) start(stdin string, args ...string) *running {
	ctx, cancel := context.WithTimeout(u.t.Context(), time.Hour)
	u.t.Cleanup(cancel)
	return startDialing(ctx, u.t, u.dial, strings.NewReader(stdin), environment{"SOTTO_IDENTITY": u.identity, "SOTTO_DIR": u.dir}, args...)
}

func (u *user) succeeds(args ...string) result {
	u.t.Helper()
	return u.start("", args...).exits(0)
}

func (u *user) fails(args ...string) result {
	u.t.Helper()
	return u.start("", args...).exits(cli.ExitFailed)
}

func (u *user) has(name string, want []byte) {
	u.t.Helper()
	got, err := os.ReadFile(filepath.Join(u.dir, name))
	require.NoError(u.t, err)
	assert.True(u.t, bytes.Equal(want, got), name)
}

// files lists the user's directory, with the hidden files.
func (u *user) files() (names []string) {
	entries, err := os.ReadDir(u.dir)
	require.NoError(u.t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}
