//go:build long || medium

package main

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/probe"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

// doctor returns the findings, by check.
func doctor(t *testing.T, args ...string) (code int, found map[string]probe.Finding) {
	t.Helper()
	got := sotto(t, append([]string{"doctor", "--json"}, args...)...)
	found = make(map[string]probe.Finding)
	for line := range strings.Lines(got.out) {
		var f probe.Finding
		require.NoError(t, json.Unmarshal([]byte(line), &f))
		found[f.Check] = f
		assert.Equal(t, f.Status == "ok", f.Advice == "", "advice is for what is wrong: %+v", f)
	}
	return got.code, found
}

func TestDoctor(t *testing.T) {
	t.Parallel()
	config := home(t)
	cert := newCert(t, t.TempDir(), "relay", 365*24*time.Hour)
	r := runRelay(t, "--demo", "--file-links",
		"--listen", "wss://127.0.0.1:0"+cert.params(), "--listen", "tcp://127.0.0.1:0", "--listen", "tls://localhost:0"+cert.params())
	for i, want := range []string{
		"name connect tls clock ready login key live inbox request ack card topic logs files invites links stun close",
		"name connect tls expiry clock ready login key live inbox request ack card topic logs files invites links stun close",
		"name connect tls login key live inbox request ack card topic logs files stun close",
		"name connect tls expiry login key live inbox request ack card topic logs files stun close",
	} {
		url := r.ready.Listeners[i].URL
		args := []string{"--relay-key", r.key, url}
		if strings.HasPrefix(url, "wss") || strings.HasPrefix(url, "tls") {
			args = append(args, "--ca", cert.cert)
		}
		code, found := doctor(t, args...)
		assert.Zero(t, code)
		for _, check := range strings.Fields(want) {
			assert.Equal(t, "ok", found[check].Status, "%s: %s: %+v", url, check, found[check])
		}
		assert.Len(t, found, len(strings.Fields(want)))
	}

	code, found := doctor(t, r.ready.Listeners[0].URL)
	assert.Zero(t, code)
	assert.Equal(t, "warn", found["key"].Status)
	assert.Contains(t, found["key"].Text, r.key)
	_, err := os.Stat(filepath.Join(config, "known_relays"))
	assert.ErrorIs(t, err, os.ErrNotExist, "nothing is remembered")
	got := sotto(t, "doctor", r.ready.Listeners[0].URL)
	assert.Regexp(t, `(?m)^ok    connect    127.0.0.1:\d+ accepts`, got.out)
	assert.Regexp(t, `(?m)^warn  key        `+r.key, got.out)
}

func TestDoctorFinds(t *testing.T) {
	t.Parallel()
	home(t)
	dir := t.TempDir()
	good, stale, soon := newCert(t, dir, "good", 365*24*time.Hour), newCert(t, dir, "stale", -time.Hour), newCert(t, dir, "soon", 24*time.Hour)
	r := runRelay(t, "--listen", "wss://0.0.0.0:0"+good.params(), "--listen", "wss://127.0.0.1:0"+stale.params(),
		"--listen", "tls://127.0.0.1:0"+soon.params(), "--listen", "tcp://127.0.0.1:0")
	plain, withGood, withStale, withSoon, overTCP := r.ready.Listeners[0].URL, r.ready.Listeners[1].URL, r.ready.Listeners[2].URL, r.ready.Listeners[3].URL, r.url
	elsewhere := strings.Replace(withGood, "0.0.0.0", "127.0.0.2", 1)
	withGood = strings.Replace(withGood, "0.0.0.0", "127.0.0.1", 1)
	closed := testenv.FreeAddress(t)
	_, other := person(t)
	key, err := crypto.ParsePublicKey(other)
	require.NoError(t, err)
	known := filepath.Join(dir, "known")
	require.NoError(t, handshake.NewFileTrust(known).Remember(plain, key))
	notFound := httptest.NewServer(http.NotFoundHandler())
	defer notFound.Close()
	legacy := httptest.NewServer(ws.Handler(transport.HandlerFunc(beLegacy), nil))
	defer legacy.Close()
	silent := httptest.NewServer(ws.Handler(transport.HandlerFunc(func(c transport.Conn) { _, _, _ = c.Read() }), nil))
	defer silent.Close()
	url := func(s *httptest.Server) string { return "ws://" + s.Listener.Addr().String() }

	for _, c := range []struct {
		name, args  string
		code        int
		check, what string
		status      string
	}{
		{"no such name", "ws://no-such-host.invalid", 1, "name", "no-such-host", "FAIL"},
		{"nobody there", "ws://" + closed, 1, "connect", "refused", "FAIL"},
		{"an unknown authority", withGood, 1, "tls", "unknown authority", "FAIL"},
		{"another authority", withGood + " --ca " + soon.cert, 1, "tls", "unknown authority", "FAIL"},
		{"another name", elsewhere + " --ca " + good.cert, 1, "tls", "is for localhost, 127.0.0.1", "FAIL"},
		{"no authority", withGood + " --ca " + good.key, 1, "tls", "no certificate in PEM", "FAIL"},
		{"an expired certificate", withStale + " --ca " + stale.cert, 1, "tls", "expired", "FAIL"},
		{"one that expires soon", withSoon + " --ca " + soon.cert, 0, "expiry", "valid until", "warn"},
		{"no TLS there", "wss" + strings.TrimPrefix(plain, "ws"), 1, "tls", "", "FAIL"},
		{"no relay there", url(notFound), 1, "login", "404", "FAIL"},
		{"no probes there", url(notFound), 1, "ready", "404", "warn"},
		{"an old relay", url(legacy), 1, "login", "old handshake", "FAIL"},
		{"a silent relay", url(silent) + " --timeout 1s", 1, "login", "deadline", "FAIL"},
		{"another dialect", "tcp" + strings.TrimPrefix(plain, "ws") + " --timeout 1s", 1, "login", "deadline", "FAIL"},
		{"another key", plain + " --relay-key " + other, 1, "login", r.key, "FAIL"},
		{"a changed key", plain + " --known-relays " + known, 1, "login", "had " + other, "FAIL"},
		{"a damaged memory", plain + " --known-relays " + good.cert, 1, "login", "good.crt", "FAIL"},
		{"a good one", overTCP, 0, "inbox", "in memory", "ok"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.name == "another name" && runtime.GOOS == "darwin" {
				t.Skip("the only IPv4 loopback address of macOS is 127.0.0.1")
			}
			code, found := doctor(t, strings.Fields(c.args)...)
			assert.Equal(t, c.code, code, "%+v", found)
			assert.Equal(t, c.status, found[c.check].Status, "%+v", found)
			assert.Contains(t, found[c.check].Text, c.what)
		})
	}
}

// TestDoctorAndOthers examines relays that are not this program's.
func TestDoctorAndOthers(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	id := testenv.Identity(t)
	date := time.Duration(0)
	examine := func(srv *relay.Server) (int, map[string]probe.Finding) {
		defer srv.Close()
		upgrade := ws.Handler(srv.Speak(brep.Dialect{Identity: id, Durable: srv.Inbox != nil}), nil)
		web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Date", time.Now().Add(date).UTC().Format(http.TimeFormat))
			if r.URL.Path == "/readyz" {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			upgrade.ServeHTTP(w, r)
		}))
		defer web.Close()
		return doctor(t, "ws://"+web.Listener.Addr().String(), "--timeout", "5s")
	}
	code, found := examine(&relay.Server{Inbox: struct{ inbox.Store }{inbox.NewMemory(nil)}})
	assert.Equal(t, cli.ExitFailed, code)
	assert.Equal(t, "FAIL", found["ready"].Status)
	assert.NotContains(t, found["inbox"].Text, "memory", "it says that it is durable")

	date = -time.Minute
	_, found = examine(&relay.Server{})
	assert.Equal(t, "warn", found["clock"].Status)
	assert.Equal(t, "warn", found["inbox"].Status, "%+v", found)

	date = time.Hour
	_, found = examine(&relay.Server{Policy: relay.Policy{Send: func(ctx context.Context, _ relay.SendInfo) error {
		return &relay.Refusal{Code: relay.CodeDenied}
	}}})
	assert.Equal(t, "FAIL", found["clock"].Status)
	assert.Equal(t, "FAIL", found["live"].Status, "%+v", found)
	assert.Contains(t, found["live"].Text, "refused")
	assert.Equal(t, "FAIL", found["ack"].Status, "%+v", found)
	assert.Equal(t, "ok", found["topic"].Status, "%+v", found)

	_, found = examine(&relay.Server{Policy: relay.Policy{Publish: func(context.Context, relay.SendInfo) error {
		return &relay.Refusal{Code: relay.CodeDenied}
	}}})
	assert.Equal(t, "FAIL", found["topic"].Status, "%+v", found)
	assert.Contains(t, found["topic"].Text, "denied")
	assert.Equal(t, "ok", found["ack"].Status, "without an inbox too: %+v", found)
	assert.Equal(t, "ok", found["card"].Status)
	assert.Contains(t, found["request"].Text, "requests are answered in")
}

func TestDoctorThroughProxy(t *testing.T) {
	t.Parallel()
	dir := home(t)
	target, err := url.Parse(runRelay(t).ready.Listeners[0].URL)
	require.NoError(t, err)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Host != "relay.test:80" || r.Header.Get("Proxy-Authorization") != "Basic dTpzZWNyZXQ=" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		far, err := net.Dial("tcp", target.Host)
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
	defer proxy.Close()
	via := "http://u:secret@" + proxy.Listener.Addr().String()

	out, err := process(t, dir, []string{"HTTP_PROXY=" + via}, "doctor", "ws://relay.test").Output()
	assert.NoError(t, err, "%s", out)
	assert.Contains(t, string(out), "the clocks agree")

	out, err = process(t, dir, []string{"HTTPS_PROXY=" + via}, "doctor", "wss://relay.test").Output()
	assert.Error(t, err)
	assert.Contains(t, string(out), "must allow CONNECT to relay.test:443")
	assert.NotContains(t, string(out), "secret")
}

func TestDoctorNamesDroppedUpgrade(t *testing.T) {
	t.Parallel()
	home(t)
	target, err := url.Parse(runRelay(t).ready.Listeners[0].URL)
	require.NoError(t, err)
	for _, header := range []string{"Upgrade", "Connection"} {
		proxy := httptest.NewServer(&httputil.ReverseProxy{
			Transport: &http.Transport{DisableKeepAlives: true},
			Rewrite: func(r *httputil.ProxyRequest) {
				r.SetURL(&url.URL{Scheme: "http", Host: target.Host})
				r.Out.Header.Del(header)
			},
		})
		defer proxy.Close()
		for _, path := range []string{"", "/brep"} {
			_, found := doctor(t, "ws://"+proxy.Listener.Addr().String()+path)
			assert.Regexp(t, "must pass the Upgrade and Connection headers on.*for nginx", found["login"].Advice, header+path)
		}
	}
}

func TestDoctorNoticesLinksThatDoNotOpen(t *testing.T) {
	t.Parallel()
	home(t)
	code, found := doctor(t, runRelay(t, "--limit", "log-ttl=100y").url)
	assert.Zero(t, code)
	assert.Contains(t, found["invites"].Advice, "--demo")
	assert.Contains(t, found["links"].Advice, "--file-links")
	assert.Contains(t, found["logs"].Text, "kept for 100y")
	assert.Contains(t, found["files"].Text, "kept for 90d")

	_, found = doctor(t, runRelay(t, "--demo", "--file-links", "--origin", "other.example").url)
	assert.Contains(t, found["invites"].Advice, "--origin")

	token, tokens := strings.TrimSpace(sotto(t, "token").out), filepath.Join(t.TempDir(), "tokens")
	require.NoError(t, os.WriteFile(tokens, []byte(token), 0o600))
	_, found = doctor(t, "--token", token, runRelay(t, "--demo", "--file-links", "--tokens", tokens).url)
	assert.Contains(t, found["invites"].Advice, "--guests")
	assert.Contains(t, found["links"].Advice, "--public-file-links")
}
