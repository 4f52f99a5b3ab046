package ws

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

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
