//go:build (long || medium) && unix

package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
)

const familyToken = "token-of-a-member-0123456789abcdef"

var asMember = environment{"SOTTO_TOKEN": familyToken}

func runPrivateRelay(t *testing.T, flags ...string) *running {
	return runRelay(t, append(flags, "--tokens", fileWith(t, familyToken+"\n"))...)
}

// shareAsMember returns a new link to a text, and what the command has said about it.
func shareAsMember(t *testing.T, relayURL string, flags ...string) (link, advice string) {
	shared := sottoIn(t, "notes", asMember, append([]string{"share", "--link", "-", "--relay", relayURL}, flags...)...)
	require.Zero(t, shared.code, shared.errOut)
	return strings.TrimSpace(shared.out), shared.errOut
}

// proxyTo serves a relay below any prefix. If intercept returns true, it has answered the request.
func proxyTo(t *testing.T, relay *running, intercept func(http.ResponseWriter, *http.Request) bool) (host string) {
	target, err := url.Parse(strings.Replace(relay.url, "ws", "http", 1))
	require.NoError(t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !intercept(w, r) {
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(proxy.Close)
	return strings.Replace(proxy.URL, "http", "ws", 1)
}

func TestOutsiderGetsAPublicLink(t *testing.T) {
	t.Parallel()
	home(t)
	var blocksPosts atomic.Bool
	relayURL := proxyTo(t, runPrivateRelay(t, "--public-file-links"), func(w http.ResponseWriter, r *http.Request) bool {
		isBlocked := blocksPosts.Load() && r.Method == http.MethodPost
		if isBlocked {
			w.WriteHeader(http.StatusMethodNotAllowed)
		}
		return isBlocked
	}) + "/family/brep"
	link, advice := shareAsMember(t, relayURL, "--once", "--name", "notes.txt")
	assert.Contains(t, advice, "also without access to the relay")
	assert.Contains(t, advice, "when its reader erases the file")
	assert.NotContains(t, advice, "only with sotto get")

	blocksPosts.Store(true)
	got := sotto(t, "get", link, "--yes", "--stdout")
	assert.Equal(t, "notes", got.out, got.errOut)
	assert.Contains(t, got.errOut, "could not be erased")

	blocksPosts.Store(false)
	dir := t.TempDir()
	got = sotto(t, "get", link, "--yes", "--dir", dir)
	require.Zero(t, got.code, got.errOut)
	assert.FileExists(t, filepath.Join(dir, "notes.txt"))
	assert.NotContains(t, got.errOut, "erased")

	got = sotto(t, "get", link, "--yes", "--stdout")
	assert.Equal(t, cli.ExitFailed, got.code)
	assert.Regexp(t, "^sotto: the file has probably expired or been erased; ask for a new link.* token", got.errOut)
}

func TestLinkOfAPrivateRelayIsForItsUsers(t *testing.T) {
	t.Parallel()
	home(t)
	link, advice := shareAsMember(t, runPrivateRelay(t, "--file-links").url)
	assert.Contains(t, advice, "works only for the relay's users; for others, its operator must run it with --public-file-links")
	assert.Contains(t, sotto(t, "get", link, "--yes", "--stdout").errOut, "requires credentials")

	_, advice = shareAsMember(t, runRelay(t).url)
	assert.NotContains(t, advice, "relay's users")
}

func TestUseSavesAToken(t *testing.T) {
	t.Parallel()
	file := filepath.Join(home(t), "saved-tokens")
	var leaks atomic.Int32
	host := proxyTo(t, runPrivateRelay(t), func(_ http.ResponseWriter, r *http.Request) bool {
		if !strings.HasPrefix(r.URL.Path, "/family") && r.Header.Get("Authorization") != "" {
			leaks.Add(1)
		}
		return false
	})
	relayURL := host + "/family"
	require.Zero(t, sotto(t, "id").code)
	save := func(env environment) result { return sottoIn(t, "", env, "use", relayURL, "--save-token") }
	share := func(flags ...string) result {
		return sottoIn(t, "notes", nil, append([]string{"share", "--link", "-"}, flags...)...)
	}

	assert.Contains(t, save(nil).errOut, "found no token")
	assert.Contains(t, save(environment{"SOTTO_TOKEN": "wrong"}).errOut, "does not accept the token")
	assert.Contains(t, sottoIn(t, "", asMember, "use", relayURL).errOut, "--save-token")
	assert.NoFileExists(t, file)

	require.NoError(t, os.WriteFile(file, nil, 0o644))
	saved := save(asMember)
	assert.Contains(t, saved.out, "token: saved in "+file)
	assert.NotContains(t, saved.out+saved.errOut, familyToken)
	info, err := os.Stat(file)
	require.NoError(t, err)
	assert.Equal(t, os.FileMode(0o600), info.Mode().Perm())
	assert.Equal(t, "notes", sotto(t, "get", share().out, "--yes", "--stdout").out)

	assert.Contains(t, share("--relay", host+"/other").errOut, "requires credentials")
	assert.Contains(t, share("--relay", runPrivateRelay(t).url+"/family").errOut, "requires credentials")
	assert.Zero(t, leaks.Load())

	for _, flag := range []string{"--forget-tokens", "--forget"} {
		require.Zero(t, save(asMember).code)
		require.Zero(t, sotto(t, "use", flag).code)
		assert.Contains(t, share("--relay", relayURL).errOut, "requires credentials", flag)
	}

	line := "token = " + url.Values{"relay": {relayURL}, "token": {"revoked-secret"}}.Encode()
	require.NoError(t, os.WriteFile(file, []byte(line+"\ndamaged-secret\n"), 0o600))
	refused := share("--relay", relayURL).errOut
	assert.Contains(t, refused, "does not accept the token that is saved in "+file)
	assert.Contains(t, refused, "saved-tokens:2: the line is damaged")
	assert.NotContains(t, refused, "-secret")
}

func TestFileLinkOpensNoEntrance(t *testing.T) {
	t.Parallel()
	home(t)
	r := runPrivateRelay(t, "--public-file-links", "--contacts", "open", "--limits", "off",
		"--listen", "tcp://127.0.0.1:0", "--listen", "tcp://127.0.0.1:0?dialect=json", "--listen", "udp://127.0.0.1:0")
	web := r.ready.Listeners[0].URL
	link, _ := shareAsMember(t, web, "--once")
	ref, err := fileref.Parse(link)
	require.NoError(t, err)
	id, token := hex.EncodeToString(ref.ID[:]), hex.EncodeToString(ref.Token[:])
	status, _ := request(t, http.MethodGet, "http"+web[2:]+"/file/"+id)
	require.Equal(t, http.StatusOK, status)

	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	for _, secret := range []string{"", id, token, ref.Encode()} {
		holder := newVisitor(t, secret)
		for name, e := range entrances(t, r.ready) {
			assert.Regexp(t, "relay is private|token is not valid", fmt.Sprint(e.enter(ctx, holder)), name)
		}
		upload := sottoIn(t, "other", environment{"SOTTO_TOKEN": secret}, "share", "--link", "-", "--relay", web+"/file/"+id)
		assert.Regexp(t, "relay is private|token is not valid", upload.errOut)
	}
}
