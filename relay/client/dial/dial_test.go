package dial

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/transport"
)

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler))
	goleak.VerifyTestMain(m)
}

// A testRelay listens on every scheme.
type testRelay struct {
	ctx               context.Context
	key               crypto.PublicKey
	ws, wss, tcp, tls string
	trust             *Options // for its certificate
}

func startRelay(t *testing.T) *testRelay {
	certified := httptest.NewTLSServer(nil)
	certified.Close()
	server := &tls.Config{Certificates: certified.TLS.Certificates}
	id := testenv.Identity(t)
	n, err := node.New(node.Config{Identity: id, InMemory: true, Listeners: []node.Listener{
		{URL: "ws://127.0.0.1:0"}, {URL: "wss://127.0.0.1:0", TLS: server},
		{URL: "tcp://127.0.0.1:0"}, {URL: "tls://127.0.0.1:0", TLS: server},
	}})
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(func() { cancel(); _ = n.Close() })
	urls, roots := n.URLs(), certified.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	return &testRelay{ctx, id.Public(), urls[0], urls[1], urls[2], urls[3], &Options{TLS: &tls.Config{RootCAs: roots}}}
}

func TestConnect(t *testing.T) {
	r := startRelay(t)
	for target, o := range map[string]*Options{
		r.ws: nil, r.wss + "/prefix/": r.trust, r.tcp: nil, r.tls: r.trust,
		"http" + r.ws[2:]: nil, "http" + r.wss[2:]: r.trust, r.ws[len("ws://"):]: nil, r.tcp + "#" + r.key.String(): nil,
	} {
		id := testenv.Identity(t)
		c, err := Connect(r.ctx, target, id, o)
		require.NoError(t, err, target)
		_, err = c.Send(r.ctx, testenv.Identity(t).Public(), client.Text("hello"))
		assert.NoError(t, err, target)
		assert.NoError(t, c.Close())

		config, err := Config(target, id, o)
		require.NoError(t, err)
		conn, err := config.Dial(r.ctx)
		require.NoError(t, err)
		assert.Equal(t, o != nil, config.Encrypted(conn), target)
		assert.Equal(t, target[0] == 't', config.PingInterval > 0, target)
		_ = conn.Close(transport.CloseNormal, "")
	}
}

func TestConnectWithPairing(t *testing.T) {
	r := startRelay(t)
	p := crypto.Pairing{Key: testenv.Identity(t).Public(), Host: r.ws[len("ws://"):], Path: "/sotto/", Relay: r.key, Card: 1}
	c, err := Connect(r.ctx, p.String(), testenv.Identity(t), nil)
	require.NoError(t, err)
	defer c.Close()
	_, err = c.Send(r.ctx, p.Key, client.Text("hello"))
	assert.ErrorAs(t, err, new(*client.CardError), "the card that the pairing promises is required")

	p.Relay = testenv.Identity(t).Public()
	_, err = Connect(r.ctx, p.String(), testenv.Identity(t), nil)
	assert.ErrorAs(t, err, new(*handshake.KeyMismatchError))
}

func TestConnectDoesNotRetry(t *testing.T) {
	r := startRelay(t)
	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		assert.Equal(t, "value", req.Header.Get("X-Name"))
		http.NotFound(w, req)
	}))
	defer host.Close()

	_, err := Connect(r.ctx, host.URL+"/?access_token=secret", testenv.Identity(t), &Options{Header: http.Header{"X-Name": {"value"}}})
	require.ErrorIs(t, err, transport.ErrRejected)
	assert.NotContains(t, err.Error(), "secret")
	_, err = Connect(r.ctx, "ws://"+testenv.FreeAddress(t), testenv.Identity(t), nil)
	refused := syscall.ECONNREFUSED
	if runtime.GOOS == "windows" {
		refused = 10061 // WSAECONNREFUSED
	}
	assert.ErrorIs(t, err, refused)
	_, err = Connect(r.ctx, r.tls, testenv.Identity(t), nil)
	assert.ErrorContains(t, err, "certificate")
	_, err = Connect(r.ctx, r.ws+"#"+testenv.Identity(t).String(), testenv.Identity(t), nil)
	assert.ErrorAs(t, err, new(*handshake.KeyMismatchError))
	_, err = Connect(r.ctx, r.ws, nil, nil)
	assert.ErrorContains(t, err, "Identity is required")
	assert.NoError(t, r.ctx.Err())
}

func TestBadTarget(t *testing.T) {
	for target, want := range map[string]string{
		"":                               "no host",
		"relay.example":                  "no scheme",
		"ftp://relay.example":            "unsupported URL scheme",
		"udp://relay.example:1":          "cannot use udp://",
		"tcp://relay.example":            "tcp://HOST:PORT",
		"tls://relay.example:1/secret":   "tls://HOST:PORT",
		"ws://relay.example:0":           "must not be 0",
		"wss://ann:secret@relay.example": "user name or password",
		"wss://relay.example#secret":     "invalid relay key",
		"sotto://secret@relay.example":   "invalid pairing string",
	} {
		_, err := Config(target, nil, nil)
		require.ErrorContains(t, err, want, target)
		assert.NotContains(t, err.Error(), "secret")
	}
	_, err := Config("ws://relay.example", nil, &Options{TLS: &tls.Config{}})
	assert.ErrorContains(t, err, "not encrypted")
	_, err = Config("tls://relay.example:1", nil, &Options{Header: http.Header{"A": {"b"}}})
	assert.ErrorContains(t, err, "Options.Header requires")
}

func TestAddressHasNoToken(t *testing.T) {
	c, err := Config("HTTPS://Relay.example/x/?access_token=secret#"+testenv.Identity(t).String(), nil, nil)
	require.NoError(t, err)
	assert.Equal(t, "wss://relay.example/x/", c.Address)
}

func FuzzParse(f *testing.F) {
	f.Add("tls://[::1]:443#" + testenv.Identity(f).String())
	f.Add(crypto.Pairing{Key: testenv.Identity(f).Public(), Host: "relay.example", TLS: true}.String())
	f.Fuzz(func(t *testing.T, s string) {
		if target, err := parse(s); err == nil {
			assert.Contains(t, []string{"ws", "wss", "tcp", "tls"}, target.url.Scheme)
			assert.False(t, strings.ContainsAny(target.address(), "?#"), target.address())
		}
	})
}
