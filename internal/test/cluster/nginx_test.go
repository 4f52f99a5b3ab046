//go:build (long || medium) && unix

package cluster

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
)

// secretToken is sent in queries, and must not appear in a log.
const secretToken = "not-for-the-log"

// writeCertificate writes cert.pem and key.pem into dir.
func writeCertificate(t *testing.T, dir string) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	cert := server.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	require.NoError(t, err)
	for name, block := range map[string]*pem.Block{
		"cert.pem": {Type: "CERTIFICATE", Bytes: cert.Certificate[0]}, "key.pem": {Type: "PRIVATE KEY", Bytes: key},
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(block), 0o600))
	}
}

// TestNginxWithPrefix runs deploy/nginx.conf as it is written, and with the slash that strips the prefix.
func TestNginxWithPrefix(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, slash := range map[string]string{"as written": "", "stripped": "/"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			relay := servetest.Serve(t, "--trusted-proxy", "127.0.0.1", "--demo", "--contacts", "open")
			dir, addr := t.TempDir(), testenv.FreeAddress(t)
			base := "https://" + addr + "/sotto"
			writeCertificate(t, dir)
			site := servetest.Deployed(t, "nginx.conf",
				"listen 443", "listen "+addr, "127.0.0.1:8080", relay.Addr+slash, "/etc/sotto", dir, "/var/log/nginx", dir)
			nginx := servetest.StartNginx(t, "events {}\nhttp {\n"+site+"}\n", base)

			tryDialects(t, pair{base, base})
			tryDemo(t, base)
			tryWaitingForMail(t, base)

			assert.Equal(t, http.StatusOK, servetest.Status(base+"/healthz?access_token="+secretToken))
			relay.Kill()
			assert.Equal(t, http.StatusBadGateway, servetest.Status(base+"/brep?access_token="+secretToken))
			errors := nginx.Stop()
			accesses, err := os.ReadFile(filepath.Join(dir, "sotto.log"))
			require.NoError(t, err)
			assert.Contains(t, string(accesses), `"GET /sotto/healthz" 200`)
			assert.NotContains(t, errors+string(accesses), secretToken)
		})
	}
}

// tryDemo follows the redirects to the demo, and loads what the page links to.
func tryDemo(t *testing.T, base string) {
	for _, path := range []string{"", "/", "/demo", "/demo/"} {
		response, err := servetest.Web.Get(base + path)
		require.NoError(t, err)
		page, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, base+"/demo/", response.Request.URL.String())
		assert.Contains(t, response.Header.Get("Content-Security-Policy"), "connect-src 'self';")
		links := regexp.MustCompile(`(?:src|href)="([^"#]+)"`).FindAllSubmatch(page, -1)
		require.NotEmpty(t, links)
		for _, link := range links {
			url, err := response.Request.URL.Parse(string(link[1]))
			require.NoError(t, err)
			assert.Equal(t, http.StatusOK, servetest.Status(url.String()), url)
		}
	}
}

// tryWaitingForMail receives a letter by a long poll, and another from a stream that stays open.
func tryWaitingForMail(t *testing.T, base string) {
	ctx, cancel := context.WithTimeout(t.Context(), servetest.Patience)
	defer cancel()
	id := testenv.Identity(t)
	box, err := mailbox.NewClient(&mailbox.ClientOptions{URL: base, Identity: id, HTTP: servetest.Web})
	require.NoError(t, err)
	storeSoon := func(blob string) {
		time.AfterFunc(50*time.Millisecond, func() { _, _ = box.Store(ctx, id.Public(), blob) })
	}

	storeSoon("polled")
	letters, _, err := box.Fetch(ctx, mailbox.FetchOptions{Wait: time.Minute})
	require.NoError(t, err)
	require.Len(t, letters, 1)
	assert.Equal(t, "polled", letters[0].Blob)

	storeSoon("streamed")
	var streamed string
	_ = box.Stream(ctx, func(_ context.Context, l *mailbox.Letter) error {
		streamed = l.Blob
		cancel()
		return nil
	})
	assert.Equal(t, "streamed", streamed)
}
