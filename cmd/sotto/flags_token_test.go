//go:build long || medium

package main

import (
	"context"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/relay/policy"
)

// memberToken is as long as a large JWT.
var memberToken = "s3cret" + strings.Repeat("x", 6000)

// A guardedRelay has a policy, and records the HTTP requests that reach it.
type guardedRelay struct {
	ws, tcp string

	mu      sync.Mutex
	headers []http.Header
}

func startGuarded(t *testing.T, p relay.Policy) *guardedRelay {
	id := testenv.Identity(t)
	n, err := node.New(node.Config{
		Identity: id, InMemory: true, Policy: p, Logger: slog.New(slog.DiscardHandler),
		Listeners: []node.Listener{{URL: "tcp://127.0.0.1:0"}},
	})
	require.NoError(t, err)
	g := &guardedRelay{tcp: n.URLs()[0]}
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.mu.Lock()
		g.headers = append(g.headers, r.Header.Clone())
		g.mu.Unlock()
		if r.URL.Path == "/behind-a-proxy" && r.Header.Get("Authorization") != "Basic cHJveHk=" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		n.Handler().ServeHTTP(w, r)
	}))
	t.Cleanup(func() { _ = n.Close(); web.Close() })
	g.ws = "ws" + strings.TrimPrefix(web.URL, "http")
	return g
}

func startForMembers(t *testing.T) *guardedRelay {
	return startGuarded(t, policy.Tokens(func(_ context.Context, token string) (policy.Authorization, error) {
		if token != memberToken {
			return policy.Authorization{}, policy.ErrInvalidToken
		}
		return policy.Authorization{}, nil
	}))
}

// TestTokenNeedsEncryption only reads command lines, so it connects nowhere.
func TestTokenNeedsEncryption(t *testing.T) {
	home(t)
	token := environment{"SOTTO_TOKEN": "s3cret"}
	for _, c := range []struct {
		env       environment
		flags     string
		isRefused bool
	}{
		{token, "--relay ws://relay.test", true},
		{environment{"SOTTO_HEADER": "Cookie: s3cret"}, "--relay ws://relay.test", true},
		{nil, "--relay ws://192.0.2.1:8080 --token s3cret", true},
		{nil, "--relay http://relay.test --header Cookie:s3cret", true},
		{nil, "--relay ws://relay.test/?access_token=s3cret", true},
		{nil, "--relay ws://relay.test", false},
		{token, "--relay wss://relay.test", false},
		{token, "--relay tcp://relay.test:1", false}, // the login encrypts the token
		{token, "--relay ws://localhost:1", false},
		{token, "--relay ws://[::1]:1", false},
		{token, "--relay ws://relay.test --cleartext-token", false},
		{environment{"SOTTO_TOKEN": "s3cret", "SOTTO_CLEARTEXT_TOKEN": "true"}, "--relay ws://relay.test", false},
		{environment{"SOTTO_TOKEN": "s3cret", "SOTTO_RELAY": "wss://own.test"}, "--relay ws://relay.test", false}, // withheld
	} {
		cmd, _, err := parse(t, c.env, strings.Fields("recv "+c.flags)...)
		require.NoError(t, err)
		_, err = parseAccount(cmd)
		if !c.isRefused {
			assert.NoError(t, err, "%v %s", c.env, c.flags)
		} else if assert.ErrorContains(t, err, "--cleartext-token", "%v %s", c.env, c.flags) {
			assert.NotContains(t, err.Error(), "s3cret")
		}
	}
}

// requests returns the headers of the requests since the last call.
func (g *guardedRelay) requests() (headers []http.Header) {
	g.mu.Lock()
	defer g.mu.Unlock()
	headers, g.headers = g.headers, nil
	return headers
}

// withRelay splits a command line, and replaces URL in it or adds --relay.
func withRelay(command, url string, more ...string) []string {
	if !strings.Contains(command, "URL") {
		command += " --relay URL"
	}
	return append(strings.Fields(strings.Replace(command, "URL", url, 1)), more...)
}

func TestCommandsPresentTheToken(t *testing.T) {
	t.Parallel()
	dir := home(t)
	g := startForMembers(t)
	_, to := person(t)
	env := environment{"SOTTO_TOKEN": " \"Bearer " + memberToken + "\"\r\n"}
	for _, url := range []string{g.ws, g.tcp} {
		for _, command := range []string{
			"send " + to + " -m hello --json", "pub news hello", "block " + to, "unblock " + to, "mesh peers",
			"doctor URL --json", "bench URL --pairs 1 --count 1",
		} {
			got := sottoIn(t, "", env, withRelay(command, url)...)
			assert.Zero(t, got.code, "%s at %s: %s%s", command, url, got.out, got.errOut)
			assert.NotContains(t, got.out+got.errOut, "s3cret")
		}
	}
	for _, args := range [][]string{
		withRelay("id --pairing --state", g.ws, "--token", memberToken),
		withRelay("id --pairing --state", g.ws+"?access_token="+memberToken),
	} {
		got := sottoIn(t, "", environment{"SOTTO_TOKEN": "outdated"}, args...)
		assert.Zero(t, got.code, got.errOut)
		assert.NotContains(t, got.out+got.errOut, "s3cret")
	}
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			content, _ := os.ReadFile(path)
			assert.NotContains(t, string(content), "s3cret", path)
		}
		return err
	}))
}

func TestRefusedCommandsSayWhatToDo(t *testing.T) {
	t.Parallel()
	home(t)
	members := startForMembers(t)
	keysOnly := startGuarded(t, relay.Policy{Claim: func(context.Context, relay.ClaimInfo) (relay.Grant, error) {
		return relay.Grant{}, &relay.Refusal{Code: relay.CodeDenied}
	}})
	_, to := person(t)
	for _, command := range []string{
		"send " + to + " -m hello", "recv", "recv --follow", "pub news hello", "sub news", "chat room", "block " + to,
		"expose web 127.0.0.1:1 --allow " + to, "connect " + to + " web", "connect " + to + " web --listen 0",
		"mesh peers", "mesh find " + to, "doctor URL", "bench URL", "send " + to + " -m hello --state",
	} {
		for want, args := range map[string][]string{
			"requires credentials .*give a token with --token": withRelay(command, members.ws),
			"does not accept the token .*--token":              withRelay(command, members.tcp, "--token", "s3cret-but-wrong"),
			"has denied access .*allow":                        withRelay(command, keysOnly.ws),
			"a proxy in front of it .*403.* --header":          withRelay(command, members.ws+"/behind-a-proxy"),
		} {
			got := sotto(t, args...)
			assert.Equal(t, cli.ExitFailed, got.code, args)
			assert.Regexp(t, want, got.out+got.errOut, args)
			assert.NotRegexp(t, "s3cret|retrying", got.out+got.errOut, args)
		}
	}
}

func TestRunningCommandsEndWithTheirToken(t *testing.T) {
	t.Parallel()
	home(t)
	var revoked atomic.Bool
	g := startGuarded(t, policy.Tokens(func(context.Context, string) (policy.Authorization, error) {
		if revoked.Load() {
			return policy.Authorization{}, policy.ErrInvalidToken
		}
		return policy.Authorization{Expires: time.Now().Add(500 * time.Millisecond)}, nil
	}))
	file, to := person(t)
	var runs []*running
	for _, command := range []string{"expose web 127.0.0.1:1 --allow " + to, "connect " + to + " web --listen 0"} {
		r := start(t, withRelay(command, g.tcp, "--token", "token", "--identity", file)...)
		r.wants(&r.out, "exposing|forwarding")
		runs = append(runs, r)
	}
	revoked.Store(true)
	for _, r := range runs {
		r.wants(&r.errOut, "does not accept the token")
		assert.Equal(t, cli.ExitFailed, r.end())
	}
}

func TestHeadersReachTheProxy(t *testing.T) {
	t.Parallel()
	home(t)
	g := startForMembers(t)
	url := g.ws + "/behind-a-proxy"
	for _, command := range []string{"pub news hello", "doctor URL"} {
		got := sotto(t, withRelay(command, url, "--token", memberToken, "--header", "Authorization: Basic cHJveHk=", "--header", "x-list: a, b")...)
		require.Zero(t, got.code, got.out+got.errOut)
		got = sottoIn(t, "", environment{"SOTTO_TOKEN": memberToken, "SOTTO_HEADER": "Authorization: Basic cHJveHk=\r\nX-List: a, b\n"}, withRelay(command, url)...)
		require.Zero(t, got.code, got.out+got.errOut)
		for _, h := range g.requests() {
			assert.Equal(t, []string{"a, b"}, h["X-List"])
		}
	}
}

func TestCredentialsStayWithTheirRelay(t *testing.T) {
	t.Parallel()
	home(t)
	g := startForMembers(t)
	_, to := person(t)
	key, err := crypto.ParsePublicKey(to)
	require.NoError(t, err)
	link := crypto.Pairing{Key: key, Host: strings.TrimPrefix(g.ws, "ws://"), Path: "/"}
	env := environment{"SOTTO_TOKEN": memberToken, "SOTTO_HEADER": "X-Key: s3cret"}
	withheld := func(args ...string) {
		t.Helper()
		got := sottoIn(t, "", env, args...)
		assert.Equal(t, cli.ExitFailed, got.code)
		assert.Contains(t, got.out+got.errOut, "withheld SOTTO_TOKEN, SOTTO_HEADER")
		requests := g.requests()
		assert.NotEmpty(t, requests)
		for _, h := range requests {
			assert.Empty(t, h.Get("Authorization")+h.Get("X-Key"))
		}
	}
	withheld("send", link.String(), "-m", "hello")
	withheld("connect", link.String(), "web")
	env["SOTTO_RELAY"] = "ws://127.0.0.1:1" // never dialled
	withheld("recv", "--relay", g.ws)
	withheld("doctor", g.ws)

	env["SOTTO_RELAY"] = g.ws
	assert.Zero(t, sottoIn(t, "", env, "send", link.String(), "-m", "hello").code)
	assert.Zero(t, sotto(t, "send", link.String(), "-m", "hello", "--token", memberToken).code)
}

func TestCredentialsAreNeverShown(t *testing.T) {
	t.Parallel()
	home(t)
	env := environment{"SOTTO_TOKEN": "s3cret-env", "SOTTO_HEADER": "X-Key: s3cret-header"}
	for line, want := range map[string]string{
		"recv|--help": "SOTTO_TOKEN",
		"recv|--token|s3cret1|--header|A: s3cret2|--help":                    "SOTTO_HEADER",
		"recv|--token|s3cret one":                                            "--token: .*a space",
		"recv|--token|Bearer|s3cret1":                                        "remove",
		"recv|--token s3cret1":                                               "not defined",
		"recv|s3cret-env":                                                    "remove",
		"recv|--tokn=s3cret1":                                                "closest match is --token",
		"recv|--header|s3cret1":                                              "'Name: value'",
		"recv|--header|X-Key:|s3cret1":                                       "remove",
		"recv|--header|A: s3cret1|--relay|tcp://127.0.0.1:1":                 "requires ws://",
		"recv|--timeout|--token=s3cret1":                                     "--timeout",
		"recv|eyJhbGciOiJub25lIn0.s3cret.x":                                  "remove",
		"recv|ws://127.0.0.1:1?access_token=s3cret1":                         "remove",
		"recv|--relay|ws://127.0.0.1:1/&access_token=s3cret":                 "wrong place",
		"recv|--relay|tcp://127.0.0.1:1?access_token=s3cret":                 "wrong place",
		"recv|--relay|ws://127.0.0.1:1?access_token=s3cret1|--token|s3cret2": "remove one",
	} {
		got := sottoIn(t, "", env, strings.Split(line, "|")...)
		assert.Regexp(t, want, got.out+got.errOut, line)
		assert.NotContains(t, got.out+got.errOut, "s3cret", line)
	}
}
