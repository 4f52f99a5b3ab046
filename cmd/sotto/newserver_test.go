//go:build long || medium

package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestStoreWithoutIdentity(t *testing.T) {
	t.Parallel()
	const advice = "overwrite this file with the one in a backup from before this warning"
	data := t.TempDir()
	serveOnce := func() (key, log string) {
		r := runRelay(t, "--data", data)
		require.Zero(t, r.end())
		return r.key, r.errOut.String()
	}
	formerKey, log := serveOnce()
	assert.NotContains(t, log, advice)

	file := filepath.Join(data, "identity")
	require.NoError(t, os.Rename(file, file+".former"))
	key, log := serveOnce()
	assert.NotEqual(t, formerKey, key)
	assert.Regexp(t, "WARN.*"+advice, log)

	require.NoError(t, os.Rename(file+".former", file))
	key, log = serveOnce()
	assert.Equal(t, formerKey, key)
	assert.NotContains(t, log, advice)
}

func TestServeSaysWhetherItIsPublic(t *testing.T) {
	t.Parallel()
	const token = "0123456789abcdef-token"
	for want, env := range map[string]environment{
		"INFO.*the relay is public":              nil,
		"WARN.*the relay is public.*SOTTO_TOKEN": {"SOTTO_TOKEN": token},
		"INFO.*the relay is private":             {"SOTTO_TOKEN": token, "SOTTO_TOKENS": fileWith(t, token)},
	} {
		r := startIn(t, env, "serve", "--listen", "ws://127.0.0.1:0")
		r.wants(&r.errOut, want)
		r.end()
		assert.NotContains(t, r.errOut.String(), token)
	}
}

func TestAllowWarnsOfHandshakeV1(t *testing.T) {
	t.Parallel()
	_, member := person(t)
	allow, tokens := "--allow="+fileWith(t, member), "--tokens="+fileWith(t, "0123456789abcdef-token")
	for _, c := range []struct {
		args     []string
		warnings int
	}{{[]string{allow}, 1}, {[]string{allow, "--require-v2"}, 0}, {[]string{tokens}, 0}} {
		r := runRelay(t, c.args...)
		r.end()
		assert.Equal(t, c.warnings, strings.Count(r.errOut.String(), "add --require-v2"), c.args)
	}
}

func TestFormerAddressRedirects(t *testing.T) {
	t.Parallel()
	target := runRelay(t).url
	former := httptest.NewServer(http.RedirectHandler(target, http.StatusMovedPermanently))
	defer former.Close()
	identity, _ := person(t)

	published := sotto(t, "pub", "news", "hello", "--relay", former.URL, "--identity", identity)
	assert.NotZero(t, published.code)
	assert.Contains(t, published.errOut, "redirects to "+target)
	assert.NotContains(t, published.errOut, "slash")

	_, found := doctor(t, former.URL)
	assert.Contains(t, found["login"].Text, "redirects to "+target)
	assert.Contains(t, found["login"].Advice, "has moved")
}
