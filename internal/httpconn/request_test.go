package httpconn

import (
	"bufio"
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func FuzzRequest(f *testing.F) {
	f.Add("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
	f.Add("GET /a%2Fb?access_token=t&x HTTP/1.0\r\nHost: a\r\nA: 1\r\nA:\r\nCookie: " + strings.Repeat("c", 2000) + "\r\n\r\n")
	f.Add("GET http://u:p@a/b? HTTP/1.1\r\nAuthorization: Bearer t\r\n\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(text)))
		if err != nil {
			return
		}
		r.RemoteAddr = "192.0.2.1:5"
		var kept Request
		assert.Nil(t, kept.Summary())
		assert.Empty(t, kept.Token())
		kept.Keep(r)
		assert.Equal(t, Summary(r), kept.Summary())
		assert.Same(t, kept.Summary(), kept.Summary())
		assert.Equal(t, Token(r), kept.Token())
	})
}

func TestValues(t *testing.T) {
	type key struct{}
	server := httptest.NewServer(Outermost(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		plain, added := Values(r.Context()), Values(context.WithValue(r.Context(), key{}, 1))
		assert.IsType(t, &serverValues{}, plain)
		assert.Nil(t, plain.Value(key{}))
		assert.Equal(t, 1, added.Value(key{}))
		for _, ctx := range []context.Context{plain, added} {
			assert.Nil(t, ctx.Done())
			assert.Same(t, r.Context().Value(http.ServerContextKey), ctx.Value(http.ServerContextKey))
			assert.Same(t, r.Context().Value(http.LocalAddrContextKey), ctx.Value(http.LocalAddrContextKey))
		}
	})))
	defer server.Close()
	r, err := http.NewRequest(http.MethodGet, server.URL, nil)
	require.NoError(t, err)
	r.Header.Set("Upgrade", "websocket")
	response, err := server.Client().Do(r)
	require.NoError(t, err)
	response.Body.Close()
}
