package main

import (
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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

// TestOtherUpgradesAreIgnored sends the headers of curl --http2 to every route that is not a WebSocket.
func TestOtherUpgradesAreIgnored(t *testing.T) {
	dir := t.TempDir()
	page := filepath.Join(dir, "page.html")
	require.NoError(t, os.WriteFile(page, []byte("our own page"), 0o600))
	r := serve(t, "--demo", "--contacts", "open", "--metrics", "127.0.0.1:0",
		"--listen", "wss://127.0.0.1:0"+newCert(t, dir, "relay", time.Hour).params()+"&page="+page)
	plain, secure := "http"+r.ready.Listeners[0].URL[2:], "http"+r.ready.Listeners[1].URL[2:]
	wants := map[string]string{
		r.ready.Metrics: "sotto_connections", strings.Replace(r.ready.Metrics, "/metrics", "/healthz", 1): "ok",
	}
	for _, prefix := range []string{"", "/sotto", "/relay"} {
		wants[plain+prefix+"/"], wants[secure+prefix+"/"] = "<title>sotto", "our own page"
		for path, want := range map[string]string{
			"/healthz": "ok", "/healthz/": "ok", "/readyz": "ready", "/demo": "<title>sotto", "/demo/app.js": "chunk", "/relay/key": r.ready.Key,
		} {
			wants[plain+prefix+path], wants[secure+prefix+path] = want, want
		}
	}
	web := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true}}
	defer web.CloseIdleConnections()
	for url, want := range wants {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
		require.NoError(t, err)
		req.Header = http.Header{"Connection": {"Upgrade, HTTP2-Settings"}, "Upgrade": {"h2c"}, "Http2-Settings": {"AAMAAABk"}}
		resp, err := web.Do(req)
		require.NoError(t, err)
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, errors.Join(err, resp.Body.Close()))
		assert.Equal(t, http.StatusOK, resp.StatusCode, url)
		assert.Contains(t, string(body), want, url)
	}
}
