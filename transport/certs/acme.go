package certs

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"slices"
	"time"

	"golang.org/x/crypto/acme"
	"golang.org/x/crypto/acme/autocert"
	"golang.org/x/net/idna"

	"github.com/sotto-relay/sotto/internal/input"
)

// ACME gets certificates from an authority that speaks ACME (RFC 8555), and
// renews them. It proves that a host is ours with TLS-ALPN-01 (RFC 8737): within
// a TLS handshake with the listener that the certificate is for, which must be
// reachable at port 443 of the host. [ACME.HTTPHandler] adds a second way. All methods may be called concurrently.
type ACME struct {
	manager   *autocert.Manager
	failures  *failureLog
	firstHost string
}

// ACMEOptions are for NewACME.
type ACMEOptions struct {
	// Hosts are the names that certificates are asked for, as clients call them.
	// At least one; a handshake for any other fails.
	Hosts []string

	// CacheDir keeps the account's key and the certificates, which the authority
	// gives out at a limited rate. It is made when missing (mode 0700); one that
	// others may look into is refused.
	CacheDir string

	// AllowGroupAccess accepts a CacheDir that its group can use, with a warning in the log.
	// In a Kubernetes pod, one with the setgid bit is accepted without it, because fsGroup sets that mode.
	AllowGroupAccess bool

	// Email is where the authority may write to, if not empty.
	Email string

	// DirectoryURL is the authority's; empty means Let's Encrypt's.
	DirectoryURL string

	// HTTPClient is used to talk to it; nil means http.DefaultClient.
	HTTPClient *http.Client

	// Logger is told at level Error why a certificate cannot be obtained or renewed, at most once
	// in ten minutes for each kind of cause. Handshakes for other hosts are not logged. If nil,
	// [slog.Default] is used.
	Logger *slog.Logger
}

// NewACME returns an ACME that asks for certificates when they are first wanted.
// To use it is to agree to the authority's terms of service.
func NewACME(o ACMEOptions) (*ACME, error) {
	if len(o.Hosts) == 0 {
		return nil, errors.New("certs: ACME needs a host")
	}
	if err := os.MkdirAll(o.CacheDir, 0o700); err != nil {
		return nil, fmt.Errorf("certs: making the cache directory: %w", err)
	}
	info, err := os.Stat(o.CacheDir)
	if err != nil {
		return nil, fmt.Errorf("certs: checking the cache directory: %w", err)
	}
	log := cmp.Or(o.Logger, slog.Default())
	switch mode := info.Mode().Perm(); {
	case mode&0o077 == 0 || runtime.GOOS == "windows":
	case mode&0o007 == 0 && o.AllowGroupAccess:
		log.Warn("the directory of certificates is accessible to its group; unless it is a mounted volume, restrict it with chmod 700",
			"dir", o.CacheDir, "mode", fmt.Sprintf("%04o", mode))
	case mode&0o007 == 0 && input.HasFSGroup(o.CacheDir):
	case mode&0o007 == 0:
		return nil, fmt.Errorf("certs: %s holds private keys but is accessible to its group (mode %#o); set it to 0700",
			o.CacheDir, mode)
	default:
		return nil, fmt.Errorf("certs: %s holds private keys but is accessible to others (mode %#o); set it to 0700", o.CacheDir, mode)
	}
	failures := &failureLog{log: log.With("hosts", o.Hosts), logged: make(map[string]time.Time)}
	client := *cmp.Or(o.HTTPClient, http.DefaultClient)
	client.Transport = observedTransport{cmp.Or(client.Transport, http.DefaultTransport), failures}
	return &ACME{failures: failures, firstHost: o.Hosts[0], manager: &autocert.Manager{
		Prompt:     autocert.AcceptTOS,
		Cache:      observedCache{autocert.DirCache(o.CacheDir), failures},
		HostPolicy: autocert.HostWhitelist(o.Hosts...),
		Email:      o.Email,
		Client:     &acme.Client{DirectoryURL: o.DirectoryURL, HTTPClient: &client, UserAgent: "sotto"},
	}}, nil
}

// Config returns a new TLS configuration with the certificates, which also
// answers the authority's challenges. The first handshake for a host takes as
// long as the authority does, a few seconds or more.
func (a *ACME) Config() *tls.Config {
	c := config(a.getCertificate)
	c.NextProtos = append(c.NextProtos, acme.ALPNProto)
	return c
}

// HTTPHandler returns a handler for port 80 of the hosts. It answers the authority's HTTP-01 challenges, and
// redirects all other requests to HTTPS on port 443. From this call on, that challenge is tried if TLS-ALPN-01 fails.
func (a *ACME) HTTPHandler() http.Handler {
	handler := a.manager.HTTPHandler(http.HandlerFunc(a.redirect))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		r.Host = (&url.URL{Host: r.Host}).Hostname() // autocert refuses a host with a port
		handler.ServeHTTP(w, r)
	})
}

// redirect sends a request to HTTPS, and to a host that has a certificate.
func (a *ACME) redirect(w http.ResponseWriter, r *http.Request) {
	host, isOurs := a.ownHost(r.Host)
	if !isOurs {
		host, _ = a.ownHost(a.firstHost)
	}
	target := url.URL{Scheme: "https", Host: host, Path: r.URL.Path, RawPath: r.URL.RawPath, RawQuery: r.URL.RawQuery}
	w.Header().Set("Location", target.String())
	w.WriteHeader(http.StatusTemporaryRedirect)
}

func (a *ACME) getCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	c, err := a.manager.GetCertificate(hello)
	host, isOurs := a.ownHost(hello.ServerName)
	switch {
	case !isOurs || slices.Equal(hello.SupportedProtos, []string{acme.ALPNProto}):
		// Anybody can ask for another host, or for the answer to a challenge that does not exist.
	case err != nil:
		a.failures.reportEffect(fmt.Errorf("no certificate for %s: %w", host, err))
	case isOverdue(c.Leaf):
		a.failures.reportEffect(fmt.Errorf("the certificate for %s expires at %s and has not been renewed yet",
			host, c.Leaf.NotAfter.Format(time.RFC3339)))
	}
	return c, err
}

// ownHost returns a name as autocert spells it, and whether it is one of the hosts.
func (a *ACME) ownHost(name string) (host string, ok bool) {
	host, err := idna.Lookup.ToASCII(name)
	return host, err == nil && a.manager.HostPolicy(context.Background(), host) == nil
}

// isOverdue reports whether half of the time for a renewal has passed. Autocert begins when a third
// of the certificate's life or 30 days remain, whichever is less.
func isOverdue(leaf *x509.Certificate) bool {
	return time.Until(leaf.NotAfter) < min(leaf.NotAfter.Sub(leaf.NotBefore)/3, 30*24*time.Hour)/2
}

// NotAfter returns when the certificate for host in the cache directory expires, or the zero time
// if there is none. It does not contact the authority.
func (a *ACME) NotAfter(host string) time.Time {
	host, ok := a.ownHost(host)
	if !ok {
		return time.Time{}
	}
	for _, name := range []string{host, host + "+rsa"} { // the second is only for clients without ECDSA
		data, _ := a.manager.Cache.Get(context.Background(), name)
		for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
			if leaf, err := x509.ParseCertificate(block.Bytes); err == nil {
				return leaf.NotAfter
			}
		}
	}
	return time.Time{}
}
