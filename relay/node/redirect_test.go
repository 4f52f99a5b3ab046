package node

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestClientsNameRedirectsAndFollowNone(t *testing.T) {
	ref := newSite(t, Config{}).put([]byte("photo"), files.Options{Link: true})
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a client has followed") }))
	defer target.Close()
	for _, status := range []int{301, 302, 303, 307, 308} {
		former := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, target.URL+r.RequestURI, status)
		}))
		t.Cleanup(former.Close)
		check := func(_ any, err error) {
			t.Helper()
			require.ErrorContains(t, err, "redirects to "+target.URL)
			assert.NotRegexp(t, `slash|secret|[0-9a-f]{32}`, err.Error())
		}
		check(ws.Dialer(strings.Replace(former.URL, "http", "ws", 1)+"?access_token=secret", nil)(t.Context()))
		for _, web := range []*http.Client{nil, former.Client()} {
			check(files.OpenPublic(t.Context(), web, former.URL, ref))
			check(nil, files.ErasePublic(t.Context(), web, former.URL, ref))
			box, err := mailbox.NewClient(&mailbox.ClientOptions{URL: former.URL, Identity: testenv.Identity(t), HTTP: web})
			require.NoError(t, err)
			check(box.Store(t.Context(), testenv.Identity(t).Public(), "letter"))
		}
		assert.Nil(t, former.Client().CheckRedirect, "the caller's client is unchanged")
		hook, err := httpconn.NewEndpoint(former.URL+"/secret", time.Minute)
		require.NoError(t, err)
		check(hook.Do(t.Context(), http.MethodPost, nil, nil))
	}
}

// A proxy or a caller's RoundTripper may follow a redirect by itself, which turns the POST into a GET.
func TestErasureThatBecomesADownloadFails(t *testing.T) {
	s := newSite(t, Config{})
	ref := s.put([]byte("photo"), files.Options{Link: true})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.node.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, r.RequestURI, nil))
	}))
	defer proxy.Close()
	assert.ErrorContains(t, files.ErasePublic(t.Context(), nil, proxy.URL, ref), "not confirmed")
}
