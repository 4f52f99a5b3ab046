package certs

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/acme/autocert"
)

// logInterval is the minimum time between two log lines with the same remedy.
const logInterval = 10 * time.Minute

// The remedies for failures. They also classify failures, so that one kind cannot hide another.
const (
	checkNetwork = "check that this machine can resolve and reach the certificate authority over HTTPS"
	checkDNS     = "check that the domain's A and AAAA records lead to this machine"
	checkPort    = "check that port 443 of the domain leads to this listener, and that no proxy ends TLS before it"
	checkCAA     = "allow the certificate authority in the domain's CAA record"
	checkRate    = "wait until the authority's rate limit ends, and keep the cache directory across restarts"
	checkCache   = "check that the cache directory is writable and its disk is not full"
	checkOther   = "check the domain, the authority's URL and status, the cache directory and the system clock"
)

// remedies holds the remedies for the error types of RFC 8555, section 6.7.
var remedies = map[string]string{
	"dns": checkDNS, "caa": checkCAA, "rateLimited": checkRate,
	"connection": checkPort, "tls": checkPort, "unauthorized": checkPort, "incorrectResponse": checkPort,
}

// A failureLog logs why certificates cannot be obtained. Autocert discards the errors of renewals
// and of challenges, so they are observed in its HTTP client and in its cache.
type failureLog struct {
	log *slog.Logger

	mu     sync.Mutex
	logged map[string]time.Time // by remedy
	last   time.Time
}

// report logs a failure, unless one with the same remedy was logged within logInterval.
func (f *failureLog) report(cause error, remedy string) {
	f.mu.Lock()
	due := time.Since(f.logged[remedy]) >= logInterval
	if due {
		f.last = time.Now()
		f.logged[remedy] = f.last
	}
	f.mu.Unlock()
	if due {
		f.log.Error("cannot obtain or renew a certificate with ACME", "err", cause, "remedy", remedy)
	}
}

// reportEffect is for errors that say less than their cause, which has usually just been logged.
func (f *failureLog) reportEffect(err error) {
	f.mu.Lock()
	explained := time.Since(f.last) < logInterval
	f.mu.Unlock()
	if !explained {
		f.report(err, checkOther)
	}
}

// An observedCache reports failed writes. Failed reads end a handshake and are reported there,
// because strangers can choose the names that are read.
type observedCache struct {
	autocert.Cache
	failures *failureLog
}

func (c observedCache) Put(ctx context.Context, name string, data []byte) error {
	err := c.Cache.Put(ctx, name, data)
	if err != nil {
		c.failures.report(err, checkCache)
	}
	return err
}

// An observedTransport reports the failures in a conversation with the authority.
type observedTransport struct {
	next     http.RoundTripper
	failures *failureLog
}

// maxObserved is how many bytes of a response are searched for an error.
const maxObserved = 64 << 10

func (t observedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(r)
	if err != nil {
		t.failures.report(fmt.Errorf("connecting to %s: %w", r.URL.Host, err), checkNetwork)
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxObserved))
	if err != nil {
		_ = resp.Body.Close()
		t.failures.report(fmt.Errorf("reading from %s: %w", r.URL.Host, err), checkNetwork)
		return nil, err
	}
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(body), resp.Body), resp.Body}

	// The client repeats a request that had a bad nonce; that is routine.
	if p := findProblem(resp.StatusCode, body); p != nil && p.kind() != "badNonce" {
		t.failures.report(fmt.Errorf("%s reports %s: %.500s", r.URL.Host, p.kind(), p.Detail), cmp.Or(remedies[p.kind()], checkOther))
	}
	return resp, nil
}

// A problem is an error document of the authority (RFC 8555, section 6.7).
type problem struct{ Type, Detail string }

func (p *problem) kind() string { return strings.TrimPrefix(p.Type, "urn:ietf:params:acme:error:") }

// findProblem returns the error in a response, or nil. A failed challenge, authorization or order
// comes with the status 200, and has the error inside.
func findProblem(status int, body []byte) *problem {
	var doc struct {
		problem
		Error      *problem
		Challenges []struct{ Error *problem }
	}
	_ = json.Unmarshal(body, &doc) // certificates and the error pages of proxies are not JSON
	if status >= http.StatusBadRequest {
		return &problem{cmp.Or(doc.Type, fmt.Sprint("HTTP status ", status)), cmp.Or(doc.Detail, http.StatusText(status))}
	}
	for _, c := range doc.Challenges {
		if c.Error != nil {
			return c.Error
		}
	}
	return doc.Error
}
