package ws

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/transport"
)

func TestInvalidAddress(t *testing.T) {
	for _, u := range []string{"", "127.0.0.1:80", "http://127.0.0.1", "ws://", "ws://127.0.0.1:99999", "ws://u:secret@127.0.0.1", "ws://[secret"} {
		_, err := Dialer(u, nil)(t.Context())
		require.ErrorIs(t, err, transport.ErrInvalidAddress, u)
		assert.NotContains(t, err.Error(), "secret")
	}
}

func TestRejections(t *testing.T) {
	for status, want := range map[int]bool{200: true, 302: true, 401: true, 403: true, 404: true, 407: true, 408: false, 429: false, 502: false} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		defer s.Close()
		host := s.Listener.Addr().String()
		_, err := Dialer("ws://"+host, nil)(t.Context())
		assert.Equal(t, want, errors.Is(err, transport.ErrRejected), err)
		if status != http.StatusOK {
			_, err = DialThrough(t.Context(), &url.URL{Scheme: "http", Host: host, User: url.UserPassword("u", "secret")}, host)
			assert.Equal(t, want, errors.Is(err, transport.ErrRejected), err)
			assert.NotContains(t, err.Error(), "secret")
		}
	}
	s := httptest.NewTLSServer(http.NotFoundHandler())
	defer s.Close()
	_, err := Dialer("wss://"+s.Listener.Addr().String(), nil)(t.Context())
	assert.ErrorIs(t, err, transport.ErrRejected, "an untrusted certificate")
}

// Direct paths must not bypass a proxy, so they rely on this.
func TestDialedReportsAProxy(t *testing.T) {
	tunnel := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		far, err := net.Dial("tcp", r.Host)
		if !assert.NoError(t, err) {
			return
		}
		near, _, _ := http.NewResponseController(w).Hijack()
		defer near.Close()
		_, _ = io.WriteString(near, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			defer far.Close()
			_, _ = io.Copy(far, near)
		}()
		_, _ = io.Copy(near, far)
	}))
	defer tunnel.Close()
	defer func() { proxyFromEnvironment = http.ProxyFromEnvironment }()
	proxyFromEnvironment = func(r *http.Request) (*url.URL, error) { // like HTTPS_PROXY alone
		if r.URL.Scheme == "https" {
			return url.Parse(tunnel.URL)
		}
		return nil, nil
	}
	for name, c := range map[string]struct {
		secure  bool
		options *DialOptions
	}{"no proxy": {}, "the environment": {secure: true}, "a custom function": {options: &DialOptions{Dial: new(net.Dialer).DialContext}}} {
		client, server := connect(t, c.secure, nil, nil, c.options)
		assert.Equal(t, &netconn.Dialed{Host: "127.0.0.1", Proxied: name != "no proxy"}, client.Value(netconn.Dialed{}), name)
		assert.Nil(t, server.Value(netconn.Dialed{}))
	}
}
