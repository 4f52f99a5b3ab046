package node_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/blind"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
	"github.com/sotto-relay/sotto/transport/udp"
	"github.com/sotto-relay/sotto/transport/ws"
)

// These tests run the Go clients of all dialects against a private relay.

var longToken = "s3cret" + strings.Repeat("x", 8000)

// A doorkeeper admits one key, longToken, and briefly the token "brief".
type doorkeeper struct {
	member  *crypto.Identity
	web     string // http://HOST
	streams []string
	tenant  atomic.Value // the last X-Tenant header
}

func (d *doorkeeper) Authenticate(_ context.Context, c relay.Credentials) (relay.Permit, error) {
	switch {
	case c.Token == "brief":
		return relay.Permit{Expires: time.Now().Add(300 * time.Millisecond)}, nil
	case c.Token == longToken, c.Address.Name == relay.KeyAddress(d.member.Public()).Name:
		return relay.Permit{}, nil
	}
	return relay.Permit{}, &relay.Refusal{Code: relay.CodeNotAuthenticated, Reason: "members only"}
}

func (d *doorkeeper) ws(path string) transport.Dialer {
	return ws.Dialer("ws"+d.web[len("http"):]+path, nil)
}

func newcomer(t *testing.T) *crypto.Identity {
	id := testenv.Identity(t)
	return id
}

func startDoorkeeper(t *testing.T) (context.Context, *doorkeeper) {
	d := &doorkeeper{member: newcomer(t)}
	n, err := node.New(node.Config{
		Identity: newcomer(t), Access: d, InMemory: true, Contacts: mailbox.Open{}, Logger: slog.New(slog.DiscardHandler),
		Listeners: []node.Listener{{URL: "tcp://127.0.0.1:0", Dialect: "json"}, {URL: "udp://127.0.0.1:0"}},
	})
	require.NoError(t, err)
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d.tenant.Store(r.Header.Get("X-Tenant"))
		n.Handler().ServeHTTP(w, r)
	}))
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(func() { cancel(); _ = n.Close(); web.Close() })
	d.web = web.URL
	for _, url := range n.URLs() {
		_, address, _ := strings.Cut(url, "://")
		d.streams = append(d.streams, address)
	}
	return ctx, d
}

// briefThenLong returns a source whose first token expires, and the number of its calls.
func briefThenLong() (transport.TokenSource, *atomic.Int32) {
	calls := new(atomic.Int32)
	return transport.TokenFunc(func(context.Context) (string, error) {
		if calls.Add(1) == 1 {
			return "brief", nil
		}
		return longToken, nil
	}), calls
}

func TestMailboxClientAtPrivateRelay(t *testing.T) {
	ctx, d := startDoorkeeper(t)
	source, _ := briefThenLong()
	for name, o := range map[string]mailbox.ClientOptions{
		"a listed key": {Identity: d.member},
		"a token":      {Identity: newcomer(t), Token: longToken},
		"a source":     {Identity: newcomer(t), TokenSource: source},
		"version 1":    {Identity: newcomer(t), Token: longToken, Legacy: true},
	} {
		o.URL, o.Header = d.web, &http.Header{"x-tenant": {name}}
		c, err := mailbox.NewClient(&o)
		require.NoError(t, err)
		_, err = c.Store(ctx, o.Identity.Public(), "hello")
		require.NoError(t, err, name)
		letters, _, err := c.Fetch(ctx, mailbox.FetchOptions{})
		require.NoError(t, err, name)
		assert.Len(t, letters, 1, name)
		assert.Equal(t, name, d.tenant.Load())
	}

	c, err := mailbox.NewClient(&mailbox.ClientOptions{URL: d.web, Identity: newcomer(t), Token: "s3cret"})
	require.NoError(t, err)
	for _, err := range []error{c.Receive(ctx, nil), c.Stream(ctx, nil)} {
		require.ErrorIs(t, err, transport.ErrUnauthorized)
		assert.NotContains(t, err.Error(), "s3cret")
	}
}

func TestBlindClientAtPrivateRelay(t *testing.T) {
	testenv.Medium(t)
	ctx, d := startDoorkeeper(t)
	stranger := blind.NewClient(blind.ClientConfig{Dial: d.ws("/blind"), Token: "wrong"})
	defer stranger.Close()
	stranger.Subscribe("key")
	var err error
	for i := 0; i < 3 && err == nil; i++ { // each of two connections opens before it is refused
		_, err = stranger.Receive(ctx)
	}
	require.ErrorIs(t, err, transport.ErrUnauthorized)

	source, calls := briefThenLong()
	c := blind.NewClient(blind.ClientConfig{Dial: d.ws("/blind"), TokenSource: source})
	defer c.Close()
	c.Subscribe("key")
	for range 2 {
		event, err := c.Receive(ctx)
		require.NoError(t, err)
		require.True(t, event.Connected)
	}
	assert.EqualValues(t, 2, calls.Load())
}

func TestJSONClientAtPrivateRelay(t *testing.T) {
	testenv.Medium(t)
	ctx, d := startDoorkeeper(t)
	for _, dial := range []transport.Dialer{d.ws("/json"), tcp.Dialer(d.streams[0], jsonmsg.Dialect{}.Framing(), nil), udp.Dialer(d.streams[1], nil)} {
		c, err := jsonmsg.Connect(ctx, dial, &jsonmsg.ClientOptions{Address: "ann", Token: longToken})
		require.NoError(t, err)
		require.NoError(t, c.Close())
		_, err = jsonmsg.Connect(ctx, dial, &jsonmsg.ClientOptions{Address: "ben", Token: "wrong", Reconnect: true})
		require.ErrorIs(t, err, jsonmsg.Reason("members only"))
	}

	source, calls := briefThenLong()
	c, err := jsonmsg.Connect(ctx, d.ws("/json"), &jsonmsg.ClientOptions{Address: "cy", TokenSource: source, Reconnect: true, BackoffMin: time.Millisecond})
	require.NoError(t, err)
	defer c.Close()
	require.Eventually(t, func() bool { return calls.Load() == 2 }, time.Minute, 5*time.Millisecond)
	require.NoError(t, c.Subscribe(ctx, "news"))
}
