package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const day = 24 * time.Hour

// An authority is an ACME server in memory that issues certificates for nine days, together with an
// ACME that uses it and the log of that.
type authority struct {
	t     *testing.T
	acme  *ACME
	cache string

	mu         sync.Mutex
	fault      string
	challenged bool
	issued     []byte
	log        strings.Builder
}

func newAuthority(t *testing.T) *authority {
	a := &authority{t: t, cache: filepath.Join(t.TempDir(), "acme")}
	var err error
	a.acme, err = NewACME(ACMEOptions{
		Hosts: []string{"A.example"}, CacheDir: a.cache, DirectoryURL: "https://ca.test/directory",
		HTTPClient: &http.Client{Transport: a}, Logger: slog.New(slog.NewTextHandler(a, nil)),
	})
	require.NoError(t, err)
	return a
}

func (a *authority) Write(line []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.log.Write(line)
}

func (a *authority) logged() string {
	synctest.Wait()
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.log.String()
}

func (a *authority) fail(fault string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.fault = fault
}

func (a *authority) handshake(name string, protocols ...string) error {
	_, err := a.acme.Config().GetCertificate(&tls.ClientHelloInfo{
		ServerName: name, SupportedProtos: protocols, CipherSuites: []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256},
	})
	return err
}

func (a *authority) RoundTrip(r *http.Request) (*http.Response, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.fault == "network" {
		return nil, errors.New("no route to host")
	}
	w := httptest.NewRecorder()
	w.Header().Set("Replay-Nonce", rand.Text())
	w.Header().Set("Location", "https://ca.test/created")
	status, body := a.answer(r)
	w.WriteHeader(status)
	_, _ = io.WriteString(w, body)
	return w.Result(), nil
}

func (a *authority) answer(r *http.Request) (status int, body string) {
	problem := `{"type": "urn:ietf:params:acme:error:` + a.fault + `", "detail": "the detail"}`
	switch path := r.URL.Path; {
	case a.fault == "garbage" && path == "/order":
		return http.StatusCreated, "<html>"
	case a.fault == "garbage":
		return http.StatusOK, "<html>"
	case path == "/directory":
		return http.StatusOK, `{"newNonce": "https://ca.test/nonce", "newAccount": "https://ca.test/account", "newOrder": "https://ca.test/order"}`
	case path == "/account":
		return http.StatusCreated, `{"status": "valid"}`
	case path == "/order" && a.fault == "badNonce":
		a.fault = ""
		return http.StatusBadRequest, problem
	case path == "/order" && a.fault == "rateLimited":
		return http.StatusTooManyRequests, problem
	case path == "/order" && a.fault != "":
		return http.StatusCreated, `{"status": "pending", "authorizations": ["https://ca.test/authorization"]}`
	case path == "/order":
		return http.StatusCreated, `{"status": "ready", "finalize": "https://ca.test/finalize"}`
	case path == "/authorization" && a.challenged:
		a.challenged = false
		return http.StatusOK, `{"status": "invalid", "challenges": [{"status": "invalid", "error": ` + problem + `}]}`
	case path == "/authorization":
		return http.StatusOK, `{"status": "pending", "challenges": [{"type": "tls-alpn-01", "token": "t", "url": "https://ca.test/challenge"}]}`
	case path == "/challenge":
		a.challenged = true
		return http.StatusOK, `{"status": "processing"}`
	case path == "/finalize":
		a.issue(r)
		return http.StatusOK, `{"status": "valid", "certificate": "https://ca.test/certificate"}`
	case path == "/certificate":
		return http.StatusOK, string(a.issued)
	}
	return http.StatusOK, ""
}

// issue makes the certificate that a request to finalize an order asks for.
func (a *authority) issue(r *http.Request) {
	decode := func(text string) []byte {
		b, err := base64.RawURLEncoding.DecodeString(text)
		require.NoError(a.t, err)
		return b
	}
	var fields struct{ Payload, CSR string }
	require.NoError(a.t, json.NewDecoder(r.Body).Decode(&fields))
	require.NoError(a.t, json.Unmarshal(decode(fields.Payload), &fields))
	csr, err := x509.ParseCertificateRequest(decode(fields.CSR))
	require.NoError(a.t, err)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(a.t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: csr.DNSNames, NotBefore: time.Now(), NotAfter: time.Now().Add(9 * day)}
	der, err := x509.CreateCertificate(rand.Reader, template, &x509.Certificate{}, csr.PublicKey, key)
	require.NoError(a.t, err)
	a.issued = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// faults holds the cause and the remedy that the log must name for each fault of an authority.
var faults = map[string][2]string{
	"network":     {"no route to host", checkNetwork},
	"connection":  {"connection: the detail", checkPort},
	"dns":         {"dns: the detail", checkDNS},
	"rateLimited": {"rateLimited: the detail", checkRate},
}

func TestFirstCertificateFails(t *testing.T) {
	for fault, want := range faults {
		synctest.Test(t, func(t *testing.T) {
			a := newAuthority(t)
			a.fail(fault)
			for range 2 {
				require.Error(t, a.handshake("a.example"))
				time.Sleep(30 * time.Second)
			}
			assert.Regexp(t, `^[^\n]*level=ERROR.*A\.example.*`+want[0]+`.*`+want[1]+`"\n$`, a.logged())
			assert.Zero(t, a.acme.NotAfter("a.example"))
		})
	}
}

func TestRenewalFails(t *testing.T) {
	for fault, want := range faults {
		synctest.Test(t, func(t *testing.T) {
			a := newAuthority(t)
			a.fail("badNonce")
			require.NoError(t, a.handshake("a.example"))
			first := a.acme.NotAfter("A.example")
			assert.WithinDuration(t, time.Now().Add(9*day), first, time.Second)
			time.Sleep(5 * day)
			require.NoError(t, a.handshake("a.example"))
			assert.Empty(t, a.logged())

			a.fail(fault)
			time.Sleep(day + 2*time.Hour)
			assert.Regexp(t, `level=ERROR.*`+want[0]+`.*`+want[1], a.logged())
			assert.Equal(t, first, a.acme.NotAfter("a.example"))

			a.fail("")
			time.Sleep(2 * time.Hour)
			assert.Greater(t, a.acme.NotAfter("a.example"), first.Add(6*day))
		})
	}
}

// TestUnexplainedFailures has an authority whose answers are wrong without being errors.
func TestUnexplainedFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAuthority(t)
		a.fail("garbage")
		require.Error(t, a.handshake("a.example"))
		assert.Contains(t, a.logged(), "no certificate for a.example: invalid character")

		a.fail("")
		time.Sleep(time.Hour)
		require.NoError(t, a.handshake("a.example"))
		a.fail("garbage")
		time.Sleep(7*day + 13*time.Hour)
		require.NoError(t, a.handshake("a.example"))
		assert.Contains(t, a.logged(), "has not been renewed")
	})
}

func TestCacheFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAuthority(t)
		require.NoError(t, a.handshake("a.example"))
		require.NoError(t, os.RemoveAll(a.cache))
		require.NoError(t, os.WriteFile(a.cache, nil, 0o600))
		time.Sleep(6*day + 2*time.Hour)
		assert.Contains(t, a.logged(), checkCache)
	})
}

func TestStrangersAreNotLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAuthority(t)
		for _, name := range []string{"b.example", "", "a.example.", "\x1b.example", strings.Repeat("a.", 200) + "example"} {
			assert.Error(t, a.handshake(name))
			assert.Error(t, a.handshake(name, "acme-tls/1"))
		}
		assert.Error(t, a.handshake("a.example", "acme-tls/1"))
		assert.Empty(t, a.logged())
	})
}

func TestNotAfterFollowsFilesWithoutHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		first := r.f.NotAfter()
		cert, key := newPair(t, 2)
		r.write(r.cert, cert)
		r.write(r.key, key)
		time.Sleep(time.Minute)
		assert.Equal(t, first.Add(time.Second), r.f.NotAfter())
	})
}

func FuzzFindProblem(f *testing.F) {
	f.Add(200, []byte(`{"challenges": [{}, {"error": {"type": "dns"}}], "error": null}`))
	f.Add(502, []byte("<html>"))
	f.Fuzz(func(t *testing.T, status int, body []byte) {
		if p := findProblem(status, body); status >= http.StatusBadRequest {
			require.NotEmpty(t, p.Type)
		}
	})
}
