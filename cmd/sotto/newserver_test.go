//go:build long || medium

package main

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestServeSaysWhetherItIsPublic(t *testing.T) {
	t.Parallel()
	const token = sponsorToken
	for want, env := range map[string]environment{
		"INFO.*the relay is public":              nil,
		"WARN.*the relay is public.*SOTTO_TOKEN": {"SOTTO_TOKEN": token},
		"INFO.*the relay is private":             {"SOTTO_TOKEN": token, "SOTTO_TOKENS": fileWith(t, token)},
	} {
		r := startIn(t, env, "serve", "--memory", "--listen", "ws://127.0.0.1:0")
		r.wants(&r.errOut, want)
		r.end()
		assert.NotContains(t, r.errOut.String(), token)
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
