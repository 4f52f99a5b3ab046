package dial

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/relay/policy"
	"github.com/sotto-relay/sotto/transport"
)

// startPrivate returns the ws and tcp URLs of a relay that admits what verify does.
func startPrivate(t *testing.T, verify policy.Verifier) []string {
	n, err := node.New(node.Config{
		Identity: testenv.Identity(t), InMemory: true, Policy: policy.Tokens(verify),
		Listeners: []node.Listener{{URL: "ws://127.0.0.1:0"}, {URL: "tcp://127.0.0.1:0"}},
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Close() })
	return n.URLs()
}

func onlyToken(valid string) policy.Verifier {
	return func(_ context.Context, token string) (policy.Authorization, error) {
		if token != valid {
			return policy.Authorization{}, policy.ErrInvalidToken
		}
		return policy.Authorization{}, nil
	}
}

func requireNotAuthenticated(t *testing.T, err error) {
	t.Helper()
	refusal, ok := errors.AsType[*brepconn.RelayError](err)
	require.True(t, ok, err)
	require.Equal(t, frame.CodeNotAuthenticated, refusal.Code)
}

func TestToken(t *testing.T) {
	token := strings.Repeat("x", handshake.MaxToken)
	for _, url := range startPrivate(t, onlyToken(token)) {
		c, err := Connect(t.Context(), url, testenv.Identity(t), &Options{Token: token + "\n"})
		require.NoError(t, err, url)
		require.NoError(t, c.Close())
		for _, wrong := range []string{"", "wrong"} {
			config, err := Config(url, testenv.Identity(t), &Options{Token: wrong})
			require.NoError(t, err)
			_, err = client.New(t.Context(), config) // which would retry anything else
			requireNotAuthenticated(t, err)
		}
	}
}

func TestLongTokenIsRenewed(t *testing.T) {
	first, second := strings.Repeat("1", handshake.MaxToken), strings.Repeat("2", handshake.MaxToken)
	var seen atomic.Value
	urls := startPrivate(t, func(_ context.Context, token string) (policy.Authorization, error) {
		seen.Store(token)
		return policy.Authorization{}, nil
	})
	config, err := Config(urls[1], testenv.Identity(t), nil)
	require.NoError(t, err)
	var dials int
	open := config.Dial
	config.Dial = func(ctx context.Context) (transport.Conn, error) { dials++; return open(ctx) }
	config.BackoffMin = time.Millisecond
	config.Credential = func(context.Context) (string, time.Time, error) {
		if seen.Load() == nil {
			return first, time.Now(), nil
		}
		return second, time.Time{}, nil
	}
	c, err := client.New(t.Context(), config)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return seen.Load() == second }, time.Minute, 5*time.Millisecond)
	require.NoError(t, c.Close())
	assert.Equal(t, 1, dials)
}

// A client whose session ends because of its token logs in once more before it gives up.
func TestTokenEndsOnlyAtALogin(t *testing.T) {
	var logins atomic.Int32
	urls := startPrivate(t, func(context.Context, string) (policy.Authorization, error) {
		if logins.Add(1) > 1 {
			return policy.Authorization{}, policy.ErrInvalidToken
		}
		return policy.Authorization{Expires: time.Now().Add(300 * time.Millisecond)}, nil
	})
	config, err := Config(urls[1], testenv.Identity(t), &Options{Token: "token"})
	require.NoError(t, err)
	config.BackoffMin = time.Millisecond
	c, err := client.New(t.Context(), config)
	if err == nil {
		defer c.Close()
		require.Eventually(t, func() bool { return c.Err() != nil }, time.Minute, 5*time.Millisecond)
		err = c.Err()
	}
	requireNotAuthenticated(t, err)
	assert.EqualValues(t, 2, logins.Load())
}

func TestTokenStaysWithItsRelay(t *testing.T) {
	var proxied atomic.Value
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proxied.Store(r.Header.Get("Authorization"))
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer proxy.Close()
	config, err := Config(proxy.URL, testenv.Identity(t), &Options{Token: "token"})
	require.NoError(t, err)
	_, err = client.New(t.Context(), config)
	require.ErrorIs(t, err, transport.ErrUnauthorized)
	assert.Equal(t, "Bearer token", proxied.Load())

	for _, url := range startPrivate(t, onlyToken("token")) {
		other, err := Config(url, nil, nil)
		require.NoError(t, err)
		config.Relays, config.BackoffMin = []client.Relay{{Address: url, Dial: other.Dial}}, time.Millisecond
		_, err = client.New(t.Context(), config)
		require.Error(t, err, "the other relay would have accepted the token")
	}
}
