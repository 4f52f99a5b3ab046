package main

import (
	"bytes"
	"crypto/tls"
	"fmt"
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
)

func TestAuthorityRefuses(t *testing.T) {
	authority := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, `{"type": "urn:ietf:params:acme:error:caa", "detail": "issuance is forbidden"}`)
	}))
	defer authority.Close()
	listen := "wss://127.0.0.1:0?acme=relay.example&directory=" + authority.URL + "&cache=" + filepath.Join(t.TempDir(), "acme")
	r := serve(t, "--metrics", "127.0.0.1:0", "--listen", listen)
	for _, name := range []string{"other.example", "relay.example", "relay.example"} {
		_, err := tls.Dial("tcp", strings.TrimPrefix(r.url, "wss://"), &tls.Config{ServerName: name})
		require.Error(t, err)
	}
	assert.Regexp(t, "level=ERROR.*relay.example.*issuance is forbidden.*remedy=.*CAA record", r.errOut.String())
	assert.Equal(t, 1, strings.Count(r.errOut.String(), "level=ERROR"))
	_, body := request(t, "GET", r.ready.Metrics)
	assert.Contains(t, body, `sotto_certificate_expiry_timestamp_seconds{certificate="relay.example"} 0`)
}

func TestInvalidDirectory(t *testing.T) {
	for query, want := range map[string]string{
		"directory=https://ca.example/":        "a ?cache= of its own",
		"cache=c&directory=http://ca.example/": "must be the https:// URL",
		"cache=c&directory=staging":            "must be the https:// URL",
	} {
		_, err := parseListen("wss://:443?acme=relay.example&"+query, "")
		assert.ErrorContains(t, err, want)
	}
}

func TestCertificateExpiryFollowsReload(t *testing.T) {
	dir := t.TempDir()
	ready, cert := filepath.Join(dir, "ready"), newCert(t, dir, "relay", time.Hour)
	relay := process(t, dir, nil, "serve", "--ready", ready, "--metrics", "127.0.0.1:0",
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

func TestCommandLineProfileHasNoWebhookSecret(t *testing.T) {
	args := os.Args
	t.Cleanup(func() { os.Args = args })
	os.Args = []string{"sotto", "--wake-url", "https://push.example/hooks/secret", "--jwks=https://id.example?key=secret", "--demo"}
	answer := httptest.NewRecorder()
	serveCommandLine(answer, nil)
	assert.Equal(t, "sotto --wake-url https://push.example/xxxxx --jwks=https://id.example/xxxxx --demo", strings.ReplaceAll(answer.Body.String(), "\x00", " "))
}
