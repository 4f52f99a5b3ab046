package serve

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/demo"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

func TestAssetsOnSlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, l := relaytest.NewNetwork(t, 1), relaytest.NewListener()
		n.Set(relaytest.Faults{}, relaytest.Faults{Bandwidth: 8000, Buffer: 1 << 20})
		site := pages{demo: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 2<<20)) })}
		s := &http.Server{Handler: site.before(nil), WriteTimeout: responseTimeout}
		go func() { _ = s.Serve(l) }()
		defer s.Close()
		web := http.Client{Transport: &http.Transport{DialContext: n.Dial(l.Dial)}}
		resp, err := web.Get("http://relay.test" + demo.Path)
		require.NoError(t, err)
		defer resp.Body.Close()
		size, err := io.Copy(io.Discard, resp.Body)
		assert.NoError(t, err)
		assert.EqualValues(t, 2<<20, size)
	})
}

func TestDownloadPageLeavesOtherRoutesAlone(t *testing.T) {
	says := func(text string) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, text) })
	}
	own := new(page)
	own.content.Store(new([]byte("the operator's page")))
	for _, c := range []struct {
		site         pages
		path, prefix string
		status       int
		want         string // in the body or the location
	}{
		{pages{fileLinks: true}, "/file/", "", 200, "Download a file"},
		{pages{fileLinks: true, page: own, demo: says("demo")}, "/a/relay/file/", "", 200, "Download a file"},
		{pages{fileLinks: true}, "/a/file", "", 302, "./file/"},
		{pages{fileLinks: true}, "/file/healthz", "", 200, "the relay"},
		{pages{fileLinks: true, page: own}, "/", "", 200, "the operator's page"},
		{pages{}, "/a/file/", "/a", 200, "the relay"},
		{pages{}, "/file/", "/file", 200, "the relay"},
		{pages{}, "/file/app.js", "", 200, "the relay"},
		{pages{page: own}, "/file/", "", 200, "the operator's page"},
		{pages{demo: says("demo")}, "/file/", "", 200, "the relay"},
		{pages{demo: says("demo")}, "/file/", "/file", 302, "./demo/"},
	} {
		r, w := httptest.NewRequest("GET", c.path, nil), httptest.NewRecorder()
		r.Header.Set("X-Forwarded-Prefix", c.prefix)
		c.site.before(says("the relay")).ServeHTTP(w, r)
		assert.Equal(t, c.status, w.Code, "%+v", c)
		assert.Contains(t, w.Body.String()+w.Header().Get("Location"), c.want, "%+v", c)
	}
}
