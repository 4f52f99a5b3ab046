package ws

import (
	"bytes"
	"context"
	"crypto/tls"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/transport"
)

type statusRecorder struct {
	http.ResponseWriter
	status int
}

func (s *statusRecorder) WriteHeader(status int) {
	s.status = status
	s.ResponseWriter.WriteHeader(status)
}

func TestBehindMiddlewareWithoutUnwrap(t *testing.T) {
	type userKey struct{}
	accepted := make(chan transport.Conn, 1)
	h := Handler(transport.HandlerFunc(func(c transport.Conn) { accepted <- c }), nil)
	url := serve(t, false, nil, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w = struct{ *statusRecorder }{&statusRecorder{ResponseWriter: w}}
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), userKey{}, "ann")))
	}))
	client, err := Dialer(url, nil)(t.Context())
	require.NoError(t, err)
	defer client.Close(transport.CloseNormal, "")
	server := <-accepted
	defer server.Close(transport.CloseNormal, "")
	assert.Equal(t, "ann", server.Value(transport.ContextKey).(context.Context).Value(userKey{}))
	assert.Nil(t, client.Value(transport.ContextKey))
}

func TestHiddenConnectionIsLoggedOnce(t *testing.T) {
	var log bytes.Buffer
	h := Handler(closeAtOnce, &Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	url := serve(t, false, nil, http.TimeoutHandler(h, time.Minute, ""))
	for range 2 {
		_, err := Dialer(url, nil)(t.Context())
		require.ErrorContains(t, err, "500")
	}
	assert.Equal(t, 1, strings.Count(log.String(), "*http.timeoutWriter"))
	assert.Contains(t, log.String(), "Unwrap")
}

func TestPageOfAnotherHostMayNotUseACookie(t *testing.T) {
	const other, login = "https://other.example", "session=secret"
	for name, c := range map[string]struct {
		origins                   []string
		origin, cookie, forwarded string
		refused                   bool
	}{
		"another site":          {origin: other, cookie: login, refused: true},
		"a sandboxed frame":     {origin: "null", cookie: login, refused: true},
		"an unlisted site":      {origins: []string{"https://app.example"}, origin: other, cookie: login, refused: true},
		"another proxied host":  {origin: other, cookie: login, forwarded: "app.other.example", refused: true},
		"no cookie":             {origin: other},
		"another port":          {origin: "http://127.0.0.1:3000", cookie: login},
		"a program":             {cookie: login},
		"a listed site":         {origins: []string{other}, origin: other, cookie: login},
		"all sites":             {origins: []string{"*"}, origin: "null", cookie: login},
		"the host behind proxy": {origin: other, cookie: login, forwarded: "inner.example, Other.example:443"},
	} {
		t.Run(name, func(t *testing.T) {
			var log bytes.Buffer
			accepted := make(chan transport.Conn, 1)
			accept := transport.HandlerFunc(func(conn transport.Conn) { accepted <- conn })
			url := serve(t, false, nil, Handler(accept, &Options{Origins: c.origins, Logger: slog.New(slog.NewTextHandler(&log, nil))}))
			header := http.Header{"Cookie": {c.cookie}, "X-Forwarded-Host": {c.forwarded}}
			if c.origin != "" {
				header.Set("Origin", c.origin)
			}
			conn, err := Dialer(url, &DialOptions{Header: header})(t.Context())
			if c.refused {
				require.ErrorContains(t, err, "403")
				assert.Contains(t, log.String(), "--origin")
				assert.NotContains(t, log.String(), "secret")
				return
			}
			require.NoError(t, err)
			closeAtOnce.HandleConn(<-accepted)
			closeAtOnce.HandleConn(conn)
			assert.Empty(t, log.String())
		})
	}
}

func TestServerPreferenceSelectsSubprotocol(t *testing.T) {
	client, _ := connect(t, false, nil, &Options{Subprotocols: []string{"a", "b"}}, &DialOptions{Subprotocols: []string{"b", "a"}})
	assert.Equal(t, "a", client.Value(SubprotocolKey))
}

// net/http adds "h2" to the tls.Config that it is given.
func TestTLSConfigSharedWithHTTP2(t *testing.T) {
	server := httptest.NewUnstartedServer(Handler(closeAtOnce, nil))
	server.EnableHTTP2 = true
	server.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	server.StartTLS()
	defer server.Close()
	response, err := server.Client().Get(server.URL)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, 2, response.ProtoMajor)

	shared := server.Client().Transport.(*http.Transport).TLSClientConfig
	c, err := Dialer("wss://"+server.Listener.Addr().String(), &DialOptions{TLS: shared})(t.Context())
	require.NoError(t, err)
	require.NoError(t, c.Close(transport.CloseNormal, ""))
	assert.Contains(t, shared.NextProtos, "h2", "the caller's config is unchanged")
}
