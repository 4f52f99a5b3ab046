//go:build long || medium

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/probe"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestPaths(t *testing.T) {
	t.Parallel()
	r := runRelay(t)
	base := "http" + strings.TrimPrefix(r.url, "ws")
	for _, c := range []struct {
		method, path string
		status       int
		want         string
	}{
		{"GET", "/", 200, "This is a sotto relay"},
		{"HEAD", "/", 200, ""},
		{"GET", "/healthz", 200, "ok\n"},
		{"GET", "/readyz", 200, "ready\n"},
		{"GET", "/brep", 400, ""},
		{"GET", "/any/other", 400, ""},
		{"GET", "/json", 400, ""},
		{"GET", "/relay/key", 404, ""}, // there is no mailbox
		{"POST", "/", 400, ""},
	} {
		t.Run(c.method+" "+c.path, func(t *testing.T) {
			status, body := request(t, c.method, base+c.path)
			assert.Equal(t, c.status, status)
			assert.Contains(t, body, c.want)
		})
	}
	for path, want := range map[string]bool{"": true, "/": true, "/brep": true, "/any/other?query=1": true, "/json": true, "/blind": true} {
		conn, err := ws.Dialer(r.url+path, nil)(t.Context())
		assert.Equal(t, want, err == nil, "%s: %v", path, err)
		if err == nil {
			_ = conn.Close(transport.CloseNormal, "")
		}
	}
	assert.Zero(t, r.end())
}

// TestDemo checks that the demo is there when it is asked for, and takes no path that
// somebody else needs.
func TestDemo(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "own.html")
	require.NoError(t, os.WriteFile(file, []byte("our own page"), 0o600))
	for _, c := range []struct{ flags, path, want string }{
		{"--demo", "/", "<title>sotto</title>"}, // by a redirect
		{"--demo", "/demo/", "<title>sotto</title>"},
		{"--demo", "/demo", "<title>sotto</title>"},
		{"--demo", "/demo/app.js", "./chunk-"},
		{"--demo", "/demo/none", "404 page not found"},
		{"--demo", "/demonstration", "Bad Request"},
		{"--demo", "/healthz", "ok"},
		{"--demo --listen ws://127.0.0.1:0?page=" + file, "/", "our own page"},
		{"--demo --listen ws://127.0.0.1:0?page=" + file, "/demo/", "<title>sotto</title>"},
		{"--log-level=info", "/demo/", "start it with --demo"},
		{"--demo", "/file/", "start it with --file-links"},
	} {
		r := runRelay(t, strings.Fields(c.flags)...)
		_, body := request(t, "GET", "http"+strings.TrimPrefix(r.url, "ws")+c.path)
		assert.Contains(t, body, c.want, "%s %s", c.flags, c.path)
	}
	r := runRelay(t, "--demo")
	for _, path := range []string{"/brep", "/demo/", "/"} {
		conn, err := ws.Dialer(r.url+path, nil)(t.Context())
		require.NoError(t, err, path)
		require.NoError(t, conn.Close(transport.CloseNormal, ""))
	}
}

// TestVersions tries newer HTTP and older TLS than there is.
func TestVersions(t *testing.T) {
	t.Parallel()
	cert := newCert(t, t.TempDir(), "relay", time.Hour)
	r := runRelay(t, "--listen", "wss://127.0.0.1:0"+cert.params())
	web := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}}
	req, err := http.NewRequestWithContext(t.Context(), "GET", "https"+strings.TrimPrefix(r.url, "wss"), nil)
	require.NoError(t, err)
	resp, err := web.Do(req)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	assert.Equal(t, "HTTP/1.1", resp.Proto, "HTTP/2 has another upgrade, which is not spoken")

	old := &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS11} //nolint:gosec // refused
	_, err = tls.Dial("tcp", strings.TrimPrefix(r.url, "wss://"), old)
	assert.Error(t, err)
}

func TestOrigin(t *testing.T) {
	t.Parallel()
	r := runRelay(t, "--origin", "example.org", "--origin", "https://example.com:8443")
	for origin, want := range map[string]bool{
		"": true, "https://example.org": true, "http://EXAMPLE.org": true, "https://example.com:8443": true,
		"https://example.com": false, "https://example.org.evil": false, "https://evil.example.org": false, "null": false,
	} {
		o := &ws.DialOptions{}
		if origin != "" {
			o.Header = http.Header{"Origin": {origin}}
		}
		conn, err := ws.Dialer(r.url, o)(t.Context())
		assert.Equal(t, want, err == nil, "%s: %v", origin, err)
		if err == nil {
			_ = conn.Close(transport.CloseNormal, "")
		}
	}
}

func TestReady(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "relay")
	r := runRelay(t, "--identity", file, "--listen", "ws://localhost:0/?root=brep")
	id, err := crypto.LoadIdentity(file)
	require.NoError(t, err, "made, with mode 0600")
	assert.Equal(t, id.String(), r.key)
	assert.Regexp(t, `^ws://localhost:\d+$`, r.url)
	assert.Contains(t, r.errOut.String(), "relay_key="+r.key, "for pinning")
	assert.Zero(t, r.end())

	again := runRelay(t, "--identity", file)
	assert.Equal(t, r.key, again.key)
}

func TestServeFails(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	open := filepath.Join(dir, "open")
	id := testenv.Identity(t)
	require.NoError(t, id.Save(open))
	require.NoError(t, os.Chmod(open, 0o644))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "junk"), []byte("junk"), 0o600))
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	ann, ben := newCert(t, dir, "ann", time.Hour), newCert(t, dir, "ben", time.Hour)
	secret := filepath.Join(dir, "open-acme")
	require.NoError(t, os.Mkdir(secret, 0o755))
	huge := filepath.Join(dir, "huge.html")
	require.NoError(t, os.WriteFile(huge, make([]byte, 1<<20+1), 0o600))
	files := func(cert, key string) string { return "--listen wss://127.0.0.1:0?cert=" + cert + "&key=" + key }
	for _, c := range []struct{ args, want string }{
		{"--listen ws://" + taken.Addr().String(), "cannot listen on ws://127.0.0.1:.*address already in use; choose another"},
		{"--listen ws://127.0.0.1:0 --listen ws://" + taken.Addr().String(), "address already in use"},
		{"--listen ws://no-such-host.invalid:0", "cannot listen"},
		{"--listen tcp://" + taken.Addr().String(), "cannot listen on tcp://127.0.0.1:.*address already in use"},
		{files(ann.cert, ben.key), "cannot listen on wss://127.0.0.1:0: .*does not match"},
		{files(filepath.Join(dir, "none"), ann.key), "no such file"},
		{files(ann.cert, filepath.Join(dir, "none")), "no such file"},
		{files(dir, ann.key), "is a directory"},
		{files(filepath.Join(dir, "junk"), ann.key), "cannot listen on wss://"},
		{files(ann.key, ann.key), "cannot listen on wss://"},
		{"--listen tls://127.0.0.1:0?acme=relay.example&cache=" + secret, "set it to 0700"},
		{"--listen ws://127.0.0.1:0?page=" + filepath.Join(dir, "none"), "page=: .*no such file"},
		{"--listen ws://127.0.0.1:0?page=" + dir, "not a regular file"},
		{"--listen ws://127.0.0.1:0?page=" + huge, "larger than 1 MiB"},
		{"--listen ws://127.0.0.1:0 --metrics " + taken.Addr().String(), "cannot listen on --metrics 127.0.0.1:.*address already in use"},
		{"--config " + filepath.Join(dir, "none"), "--config: .*no such file"},
		{"--config " + dir, "--config: .*is a directory"},
		{"--config " + huge + " ", "--config: .*too large"},
		{"--identity " + open, "chmod 600"},
		{"--identity " + filepath.Join(dir, "junk"), "its first line is not"},
		{"--identity " + dir, "identity file"},
		{"--identity " + filepath.Join(dir, "no", "id"), "identity file"},
		{"--ready " + dir, "not a regular file"},
		{"--listen ws://127.0.0.1:0 --ready " + filepath.Join(dir, "no", "ready"), "--ready"},
	} {
		t.Run(c.args, func(t *testing.T) {
			if c.want == "chmod 600" || c.want == "set it to 0700" {
				needsUnix(t, "permission bits")
			}
			r := sotto(t, append([]string{"serve", "--memory", "--log-level", "error"}, strings.Fields(c.args)...)...)
			assert.Equal(t, cli.ExitFailed, r.code)
			assert.Regexp(t, "^sotto: .*"+portable(c.want)+".*\n$", r.errOut)
		})
	}
}

// TestDrain checks that those who are connected are told, and that what cannot be
// kept is counted.
func TestDrain(t *testing.T) {
	t.Parallel()
	home(t)
	r := runRelay(t, "--metrics", "127.0.0.1:0")
	_, away := person(t)
	require.Zero(t, sotto(t, "send", "--relay", r.url, "-m", "lost", away).code)
	here, address := person(t)
	recv := start(t, "recv", "--relay", r.url, "--follow", "--identity", here)
	require.Zero(t, sotto(t, "send", "--until", "read", "--relay", r.url, "-m", "x", address).code)
	require.Eventually(t, func() bool { // what was read is deleted
		_, body := request(t, "GET", r.ready.Metrics)
		return strings.Contains(body, "\nsotto_messages_held 1\n")
	}, wait, tick)

	conn, err := ws.Dialer(r.url, nil)(t.Context()) // one that never logs in
	require.NoError(t, err)
	_, _, err = conn.Read()
	require.NoError(t, err)

	assert.Zero(t, r.end())
	_, _, err = conn.Read()
	var closed *transport.CloseError
	require.True(t, errors.As(err, &closed), "%v", err)
	assert.Equal(t, uint16(transport.CloseGoingAway), closed.Code)
	recv.wants(&recv.errOut, "no connection to .*, retrying: the relay has closed it, probably to shut down")
	assert.Zero(t, recv.end())
	assert.NotContains(t, r.errOut.String(), "not everything could be written")
	assert.Regexp(t, "ended\n$", r.errOut.String())
}

// TestDrainIsSeen has somebody not read, so that the drain takes all of its time:
// meanwhile the relay lets nobody in, and says so to operators.
func TestDrainIsSeen(t *testing.T) {
	t.Parallel()
	r := runRelay(t, "--drain", "1s", "--metrics", "127.0.0.1:0", "--listen", "tcp://127.0.0.1:0")
	target, err := account.ParseRemote("URL", r.url, "")
	require.NoError(t, err)
	dial, err := target.Dialer()
	require.NoError(t, err)
	conn, err := dial(t.Context())
	require.NoError(t, err)
	id := testenv.Identity(t)
	frozen, err := brepclient.Connect(t.Context(), conn, &brepclient.ClientOptions{Identity: id})
	require.NoError(t, err)
	defer frozen.Close()
	ann := testenv.Identity(t)
	sender, err := probe.Login(t.Context(), dial, ann, nil)
	require.NoError(t, err)
	defer sender.Close()
	isStored := func(text string) bool {
		sent, err := sender.Send(t.Context(), id.Public(), text)
		require.NoError(t, err)
		receipt, err := sender.Receipt(t.Context(), sent)
		require.NoError(t, err)
		return receipt.Status == frame.ReceiptStored
	}
	for isStored("x") { // until the new session has caught up with its inbox
		_, err := frozen.Receive()
		require.NoError(t, err)
	}
	for !isStored(strings.Repeat("x", 1<<20)) { // until the sockets are full
	}
	r.cancel()
	probe := strings.TrimSuffix(r.ready.Metrics, "/metrics") + "/readyz"
	require.Eventually(t, func() bool {
		status, body := request(t, "GET", probe)
		return status == http.StatusServiceUnavailable && body == "draining\n"
	}, wait, tick)
	require.Eventually(t, func() bool { // the listeners are closed right after the probe has changed
		conn, err := dial(t.Context())
		if err == nil {
			_ = conn.Close(0, "")
		}
		return err != nil
	}, wait, tick)
	assert.Zero(t, r.end())
	assert.Contains(t, r.errOut.String(), "were not sent in time")
}

// TestOtherUpgradesAreIgnored sends the headers of curl --http2 to every route that is not a WebSocket.
func TestOtherUpgradesAreIgnored(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	page := filepath.Join(dir, "page.html")
	require.NoError(t, os.WriteFile(page, []byte("our own page"), 0o600))
	r := runRelay(t, "--demo", "--contacts", "open", "--metrics", "127.0.0.1:0",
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

func TestWakeURL(t *testing.T) {
	// Not parallel: each of its 1,000 round trips would wait for a turn behind the other tests.
	calls := make(chan string, 2000)
	webhook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		assert.Regexp(t, `^v1a,\S+ v1,\S+$`, r.Header.Get("Webhook-Signature"))
		calls <- string(body)
	}))
	defer webhook.Close()
	secret := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(secret, []byte("whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYX\n"), 0o600))
	r := runRelay(t, "--wake-url", webhook.URL, "--wake-secret-file", secret, "--contacts", "open", "--limits", "off")
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	expectCall := func(dialect, recipient string) {
		t.Helper()
		select {
		case body := <-calls:
			require.JSONEq(t, `{"type":"mail.waiting","relay":"`+r.key+`","dialect":"`+dialect+`","recipient":"`+recipient+`"}`, body)
		case <-ctx.Done():
			require.Fail(t, "the webhook was not called")
		}
	}

	ann := talk(t, ws.Dialer(r.url+"/json", nil))
	ann.register("ann")
	for i := range 1000 {
		ann.say(transport.Text, `{"t":"send","to":"bob","ct":"hello","id":"`+strconv.Itoa(i)+`"}`)
		require.Contains(t, ann.hear(), "queued")
		if i == 500 {
			expectCall("json", "bob")
		}
	}

	cat, dan := newVisitor(t, ""), newVisitor(t, "")
	for _, blob := range []string{"first", "second"} {
		_, err := cat.mailbox(t, r.url, mailbox.ClientOptions{}).Store(ctx, dan.Public(), blob)
		require.NoError(t, err)
		expectCall("mailbox", dan.String())
		_, _, err = dan.mailbox(t, r.url, mailbox.ClientOptions{}).Fetch(ctx, mailbox.FetchOptions{})
		require.NoError(t, err)
	}

	home(t)
	_, eve := person(t)
	require.Zero(t, sotto(t, "send", "--relay", r.url, "-m", "hello", eve).code)
	assert.Zero(t, r.end()) // which makes the calls that are due
	expectCall("brep", eve)
	assert.Empty(t, calls)
}
