//go:build long || medium

package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
	"github.com/sotto-relay/sotto/transport/ws"
)

// TestMedia sends over one medium and receives over another.
func TestMedia(t *testing.T) {
	t.Parallel()
	home(t)
	cert := newCert(t, t.TempDir(), "relay", time.Hour)
	r := runRelay(t, "--listen", "tcp://127.0.0.1:0?dialect=brep", "--listen", "tls://localhost:0"+cert.params(),
		"--listen", "wss://127.0.0.1:0"+cert.params())
	overWS, overTCP, overTLS, overWSS := r.ready.Listeners[0].URL, r.ready.Listeners[1].URL, r.ready.Listeners[2].URL, r.ready.Listeners[3].URL
	for i, way := range []struct{ from, to []string }{
		{[]string{overWS}, []string{overTCP}},
		{[]string{overTCP + "?dialect=brep"}, []string{overTLS, "--ca", cert.cert}},
		{[]string{overTLS, "--ca", cert.cert}, []string{overWSS, "--ca", cert.cert}},
		{[]string{overWSS, "--ca", cert.cert}, []string{overWS}},
	} {
		bob, to := person(t)
		text := fmt.Sprintf("message %d", i)
		sent := sotto(t, append([]string{"send", "-m", text, to, "--relay"}, way.from...)...)
		require.Zero(t, sent.code, sent.errOut)
		got := sotto(t, append([]string{"recv", idle, "--identity", bob, "--relay"}, way.to...)...)
		require.Zero(t, got.code, got.errOut)
		assert.Contains(t, got.out, text)
	}
	_, to := person(t)
	for _, c := range []struct{ args, want string }{
		{"--relay " + overTLS, "self-signed or private certificate, .* --ca FILE"},
		{"--relay " + overTLS + " --ca " + cert.key, "has no certificate in PEM"},
		{"--relay " + overTLS + " --ca none", portable("--ca: .*no such file")},
		{"--relay tls" + strings.TrimPrefix(overTCP, "tcp"), "cannot reach the relay"},
	} {
		got := sotto(t, append([]string{"send", "-m", "x", "--timeout", "5s", to}, strings.Fields(c.args)...)...)
		assert.Equal(t, cli.ExitFailed, got.code, c.args)
		assert.Regexp(t, c.want, got.errOut)
	}
}

// A crowd connects from addresses that proxies name.
type crowd struct {
	t    *testing.T
	dial func(header, forwarded string) (transport.Conn, error)
}

// admits says whether a connection got as far as the challenge, and keeps it open
// until the end of the test.
func (c *crowd) admits(header, forwarded string) bool {
	conn, err := c.dial(header, forwarded)
	if err != nil {
		return false
	}
	c.t.Cleanup(func() { _ = conn.Close(transport.CloseNormal, "") })
	_, _, err = conn.Read()
	return err == nil
}

// ends says whether a connection that begins with header does not last.
func (c *crowd) ends(header string) bool {
	conn, err := c.dial(header, "")
	if err != nil {
		return true
	}
	defer conn.Close(transport.CloseNormal, "")
	require.NoError(c.t, conn.SetReadDeadline(time.Now().Add(wait)))
	for err == nil {
		_, _, err = conn.Read()
	}
	return !errors.Is(err, os.ErrDeadlineExceeded)
}

func overWS(t *testing.T, url string) *crowd {
	return &crowd{t, func(header, forwarded string) (transport.Conn, error) {
		o := &ws.DialOptions{Dial: dialWith(header)}
		if forwarded != "" {
			o.Header = http.Header{"X-Forwarded-For": {forwarded}}
		}
		return ws.Dialer(url, o)(t.Context())
	}}
}

func overTCP(t *testing.T, url string) *crowd {
	return &crowd{t, func(header, _ string) (transport.Conn, error) {
		return tcp.Dialer(strings.TrimPrefix(url, "tcp://"), brepconn.Framing{}, &tcp.DialOptions{Dial: dialWith(header)})(t.Context())
	}}
}

// dialWith begins connections with a header.
func dialWith(header string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil && header != "" {
			_, err = c.Write([]byte(header))
		}
		return c, err
	}
}

// TestProxies checks that the limit of one connection a source counts those that
// trusted proxies name, and nobody else.
func TestProxies(t *testing.T) {
	t.Parallel()
	const one, two = "PROXY TCP4 192.0.2.1 192.0.2.9 1 2\r\n", "PROXY TCP4 192.0.2.2 192.0.2.9 1 2\r\n"
	t.Run("X-Forwarded-For of a trusted proxy", func(t *testing.T) {
		r := runRelay(t, "--limit", "brep-connections=1", "--trusted-proxy", "127.0.0.0/8")
		c := overWS(t, r.url)
		assert.True(t, c.admits("", "192.0.2.1"))
		assert.True(t, c.admits("", "192.0.2.2"))
		assert.False(t, c.admits("", "192.0.2.7, 192.0.2.1"), "what a client makes up")
	})
	t.Run("X-Forwarded-For of a stranger", func(t *testing.T) {
		r := runRelay(t, "--limit", "brep-connections=1", "--trusted-proxy", "192.0.2.0/24")
		c := overWS(t, r.url)
		assert.True(t, c.admits("", "192.0.2.1"))
		assert.False(t, c.admits("", "192.0.2.2"))
	})
	for scheme, over := range map[string]func(*testing.T, string) *crowd{"ws": overWS, "tcp": overTCP} {
		t.Run("PROXY of a trusted proxy over "+scheme, func(t *testing.T) {
			r := runRelay(t, "--limit", "brep-connections=1", "--trusted-proxy", "127.0.0.1", "--proxy-protocol", "--listen", scheme+"://127.0.0.1:0")
			c := over(t, r.url)
			assert.True(t, c.admits(one, ""))
			assert.True(t, c.admits(two, ""))
			assert.False(t, c.admits(one, ""))
		})
		t.Run("PROXY of a stranger over "+scheme, func(t *testing.T) {
			r := runRelay(t, "--trusted-proxy", "192.0.2.0/24", "--proxy-protocol", "--listen", scheme+"://127.0.0.1:0")
			c := over(t, r.url)
			assert.True(t, c.ends(one))
			assert.True(t, c.admits("", ""), "direct connections go on")
		})
		t.Run("PROXY that nobody asked for over "+scheme, func(t *testing.T) {
			r := runRelay(t, "--trusted-proxy", "127.0.0.1", "--listen", scheme+"://127.0.0.1:0")
			assert.True(t, over(t, r.url).ends(one))
		})
	}
}

// TestTurnedAway checks that a request is refused before the upgrade, with when to
// come back.
func TestTurnedAway(t *testing.T) {
	t.Parallel()
	r := runRelay(t, "--limit", "brep-connections=1")
	first, err := ws.Dialer(r.url, nil)(t.Context())
	require.NoError(t, err)
	_, _, err = first.Read() // the challenge: it is counted by now
	require.NoError(t, err)
	req, err := http.NewRequestWithContext(t.Context(), "GET", "http"+strings.TrimPrefix(r.url, "ws"), nil)
	require.NoError(t, err)
	for name, value := range map[string]string{
		"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==",
	} {
		req.Header.Set(name, value)
	}
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := web.Do(req)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	assert.Equal(t, http.StatusServiceUnavailable, resp.StatusCode)
	assert.Equal(t, "1", resp.Header.Get("Retry-After"))
	r.wants(&r.errOut, "raise --limit brep-connections")

	require.NoError(t, first.Close(transport.CloseNormal, ""))
	require.Eventually(t, func() bool {
		c, err := ws.Dialer(r.url, nil)(t.Context())
		if err == nil {
			_ = c.Close(transport.CloseNormal, "")
		}
		return err == nil
	}, wait, tick, "the slot is free again")
}

func TestCleartext(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t, "--allow-cleartext=false")
	_, to := person(t)
	for args, want := range map[string]int{"": 0, "--signed": cli.ExitFailed, "--clear": cli.ExitFailed} {
		got := sotto(t, append([]string{"send", "--relay", r.url, "-m", "x", to}, strings.Fields(args)...)...)
		assert.Equal(t, want, got.code, "%s: %s", args, got.errOut)
	}
}

func TestPage(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "page.html")
	require.NoError(t, os.WriteFile(file, []byte("<p>welcome"), 0o600))
	r := runRelay(t, "--listen", "ws://127.0.0.1:0?page="+file)
	base := "http" + strings.TrimPrefix(r.url, "ws")
	resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(base)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	assert.Equal(t, "text/html; charset=utf-8", resp.Header.Get("Content-Type"))
	assert.Equal(t, "nosniff", resp.Header.Get("X-Content-Type-Options"))
	_, body := request(t, "GET", base+"/")
	assert.Equal(t, "<p>welcome", body)
	_, body = request(t, "GET", "http"+strings.TrimPrefix(r.ready.Listeners[0].URL, "ws"))
	assert.Contains(t, body, "This is a sotto relay", "each listener has its own")
	c, err := ws.Dialer(r.url, nil)(t.Context())
	require.NoError(t, err, "and still upgrades")
	_ = c.Close(transport.CloseNormal, "")
}

func TestMetrics(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t, "--metrics", "127.0.0.1:0")
	_, to := person(t)
	require.Zero(t, sotto(t, "send", "--relay", r.url, "-m", "x", to).code)
	status, body := request(t, "GET", r.ready.Metrics)
	assert.Equal(t, 200, status)
	for _, want := range []string{"\nsotto_messages_held 1\n", "\ngo_goroutines ", "\nprocess_open_fds "} {
		assert.Contains(t, body, want)
	}
	assert.NotContains(t, body, to[:8], "whose message it is")
	operators := strings.TrimSuffix(r.ready.Metrics, "/metrics")
	for path, want := range map[string]int{
		"/healthz": 200, "/readyz": 200, "/debug/pprof/": 200, "/debug/pprof/goroutine": 200, "/": 404,
	} {
		status, _ := request(t, "GET", operators+path)
		assert.Equal(t, want, status, path)
	}
	public := "http" + strings.TrimPrefix(r.url, "ws")
	for _, path := range []string{"/metrics", "/debug/pprof/"} {
		status, _ := request(t, "GET", public+path)
		assert.Equal(t, 400, status, "not for everybody: %s", path)
	}
	assert.NotContains(t, r.errOut.String(), "other machines reach the metrics")
	assert.Zero(t, r.end())

	open := runRelay(t, "--metrics", "0.0.0.0:0", "--listen", "tcp://0.0.0.0:0")
	assert.Contains(t, open.errOut.String(), "other machines reach the metrics")
	assert.Contains(t, open.errOut.String(), "other machines reach this listener without TLS")
}

func TestACME(t *testing.T) {
	setUserDirs(t, t.TempDir())
	cache, err := os.UserCacheDir()
	require.NoError(t, err)
	r := runRelay(t, "--listen", "wss://127.0.0.1:0?acme=relay.example", "--listen", "tls://127.0.0.1:0?acme=relay.example&cache="+filepath.Join(cache, "named"))
	for _, dir := range []string{"sotto/acme", "named"} {
		info, err := os.Stat(filepath.Join(cache, dir))
		require.NoError(t, err)
		if !onWindows {
			assert.Equal(t, os.FileMode(0o700), info.Mode().Perm())
		}
	}
	assert.Equal(t, 2, strings.Count(r.errOut.String(), "authority connects to port 443"))
	_, err = tls.Dial("tcp", strings.TrimPrefix(r.url, "tls://"), &tls.Config{InsecureSkipVerify: true, ServerName: "other.example"})
	assert.Error(t, err, "a name that is not ours is not asked for")
}

func TestACMERedirectsPlainHTTP(t *testing.T) {
	t.Parallel()
	address := testenv.FreeAddress(t)
	listen := "wss://127.0.0.1:0?acme=relay.example&directory=http://127.0.0.1:1&http=" + address + "&cache=" +
		filepath.Join(t.TempDir(), "acme")
	runRelay(t, "--listen", listen)
	get, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+"/demo/", nil)
	require.NoError(t, err)
	response, err := new(http.Transport).RoundTrip(get) // which follows no redirect
	require.NoError(t, err)
	defer response.Body.Close()
	assert.Equal(t, "https://relay.example/demo/", response.Header.Get("Location"))

	second := runRelay(t, "--listen", listen)
	assert.Contains(t, second.errOut.String(), "cannot redirect http:// to https://")
}

func TestAuthorityRefuses(t *testing.T) {
	t.Parallel()
	authority := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, `{"type": "urn:ietf:params:acme:error:caa", "detail": "issuance is forbidden"}`)
	}))
	defer authority.Close()
	listen := "wss://127.0.0.1:0?acme=relay.example&directory=" + authority.URL + "&cache=" + filepath.Join(t.TempDir(), "acme")
	r := runRelay(t, "--metrics", "127.0.0.1:0", "--listen", listen)
	for _, name := range []string{"other.example", "relay.example", "relay.example"} {
		_, err := tls.Dial("tcp", strings.TrimPrefix(r.url, "wss://"), &tls.Config{ServerName: name})
		require.Error(t, err)
	}
	assert.Regexp(t, "level=ERROR.*relay.example.*issuance is forbidden.*remedy=.*CAA record", r.errOut.String())
	assert.Equal(t, 1, strings.Count(r.errOut.String(), "level=ERROR"))
	_, body := request(t, "GET", r.ready.Metrics)
	assert.Contains(t, body, `sotto_certificate_expiry_timestamp_seconds{certificate="relay.example"} 0`)
}

func TestCertificateExpiryFollowsReload(t *testing.T) {
	needsUnix(t, "SIGHUP")
	t.Parallel()
	dir := t.TempDir()
	ready, cert := filepath.Join(dir, "ready"), newCert(t, dir, "relay", time.Hour)
	relay := process(t, dir, nil, "serve", "--memory", "--ready", ready, "--metrics", "127.0.0.1:0",
		"--listen", "wss://127.0.0.1:0"+cert.params(), "--listen", "tls://127.0.0.1:0"+cert.params())
	require.NoError(t, relay.Start())
	url := awaitReady(t, ready).Metrics
	isExported := func() bool {
		pair, err := tls.LoadX509KeyPair(cert.cert, cert.key)
		require.NoError(t, err)
		_, body := request(t, "GET", url)
		return strings.Contains(body, fmt.Sprintf("_expiry_timestamp_seconds{certificate=%q} %g\n", cert.cert, float64(pair.Leaf.NotAfter.Unix())))
	}
	assert.True(t, isExported())
	newCert(t, dir, "relay", 48*time.Hour)
	require.NoError(t, relay.Process.Signal(syscall.SIGHUP))
	assert.Eventually(t, isExported, wait, 10*time.Millisecond)
	require.NoError(t, relay.Process.Signal(syscall.SIGTERM))
	require.NoError(t, relay.Wait())
	assert.NotContains(t, relay.Stderr.(*bytes.Buffer).String(), "level=ERROR")
}
