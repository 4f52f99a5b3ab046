package probe

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/demo"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/stream"
	"github.com/sotto-relay/sotto/transport/ws"
)

// This file checks the layers below the relay: DNS, TCP, TLS and HTTP.

func (d *doctor) checkName(ctx context.Context) (status, text, advice string) {
	host := d.URL.Hostname()
	if d.IsWeb() {
		var err error
		if d.proxy, err = ws.Proxy(d.URL); err != nil {
			return statusFail, err.Error(), "correct the variable"
		}
	}
	if d.proxy != nil {
		return statusOK, host + " is resolved by the proxy " + d.proxy.Host, ""
	}
	addresses, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		return statusFail, err.Error(), "correct the name, or its entry in the DNS"
	}
	return statusOK, host + " is " + strings.Join(addresses, ", "), ""
}

func (d *doctor) checkConnect(ctx context.Context) (status, text, advice string) {
	start := time.Now()
	c, err := ws.DialThrough(ctx, d.proxy, d.HostPort())
	if err != nil && d.proxy != nil {
		return statusFail, err.Error(), "the proxy must allow CONNECT to " + d.HostPort() + "; check its credentials, or add the relay to NO_PROXY"
	}
	if err != nil {
		return statusFail, err.Error(), "is the relay running, is the port right, and does a firewall let it through?"
	}
	defer c.Close()
	return statusOK, fmt.Sprintf("%s accepts connections, in %v", c.RemoteAddr(), since(start)), ""
}

func since(start time.Time) time.Duration { return time.Since(start).Round(10 * time.Microsecond) }

// certificate performs a TLS handshake without verifying the certificate, so that checkTLS can say
// what is wrong with it.
func (d *doctor) certificate(ctx context.Context) (tls.ConnectionState, error) {
	nc, err := ws.DialThrough(ctx, d.proxy, d.HostPort())
	if err != nil {
		return tls.ConnectionState{}, err
	}
	c := tls.Client(nc, &tls.Config{
		ServerName:         d.URL.Hostname(),
		InsecureSkipVerify: true, //nolint:gosec // verified by checkTLS; nothing is sent here
		MinVersion:         tls.VersionTLS12,
	})
	defer c.Close()
	err = c.HandshakeContext(ctx)
	plain := "tcp"
	if d.IsWeb() {
		plain = "ws"
	}
	return c.ConnectionState(), stream.ExplainNoTLS(err, plain)
}

func (d *doctor) checkTLS(ctx context.Context) (status, text, advice string) {
	if !d.IsTLS() {
		if d.IsWeb() {
			if resp, err := d.get(ctx, "/healthz"); err == nil && stream.WantsTLS(resp.StatusCode, resp.Body) {
				return statusFail, "the port expects TLS", "use wss:// instead of ws://"
			}
		}
		if d.proxy == nil {
			if a, err := net.ResolveTCPAddr("tcp", d.HostPort()); err == nil && a.IP.IsLoopback() {
				return statusOK, "none, on this machine", ""
			}
		}
		return statusWarn, "none: who writes to whom can be seen on the way", "have the relay listen on wss:// or tls://, or put a proxy with TLS in front"
	}
	roots, err := d.Roots()
	if err != nil {
		return statusFail, err.Error(), "correct --ca"
	}
	state, err := d.certificate(ctx)
	if errors.Is(err, netconn.ErrScheme) {
		return statusFail, err.Error(), "correct the URL"
	}
	if err != nil {
		return statusFail, err.Error(), "does the port speak TLS?"
	}
	leaf, between := state.PeerCertificates[0], x509.NewCertPool()
	for _, c := range state.PeerCertificates[1:] {
		between.AddCert(c)
	}
	_, err = leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, DNSName: d.URL.Hostname()})
	var (
		unknown x509.UnknownAuthorityError
		name    x509.HostnameError
		invalid x509.CertificateInvalidError
	)
	switch {
	case err == nil:
		return statusOK, fmt.Sprintf("%s, certificate for %s", tls.VersionName(state.Version), names(leaf)), ""
	case errors.As(err, &name):
		return statusFail, "the certificate is for " + names(leaf), "use one of these names, or get a certificate for " + d.URL.Hostname()
	case errors.As(err, &unknown):
		return statusFail, err.Error(), "serve the whole chain, or give --ca the authority if it is your own"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return statusFail, err.Error(), "renew the certificate, or correct the clock of this machine"
	}
	return statusFail, err.Error(), "get another certificate"
}

func names(c *x509.Certificate) string {
	all := c.DNSNames
	for _, ip := range c.IPAddresses {
		all = append(all, ip.String())
	}
	if len(all) == 0 {
		return "no name"
	}
	return strings.Join(all, ", ")
}

func (d *doctor) checkExpiry(ctx context.Context) (status, text, advice string) {
	const soon = 14 * 24 * time.Hour
	state, err := d.certificate(ctx)
	if err != nil {
		return statusFail, err.Error(), "try again"
	}
	left := time.Until(state.PeerCertificates[0].NotAfter)
	text = fmt.Sprintf("the certificate is valid until %s", state.PeerCertificates[0].NotAfter.UTC().Format(time.DateTime))
	if left < soon {
		return statusWarn, text, "renew it; what renews it should have done so"
	}
	return statusOK, text, ""
}

// get asks the relay for a path over HTTP.
func (d *doctor) get(ctx context.Context, path string) (*http.Response, error) {
	prefix := strings.TrimSuffix(strings.TrimSuffix(d.URL.Path, "/"), "/brep") // A proxy may serve the relay under this prefix.
	return d.Get(ctx, url.URL{Path: prefix + path}, http.Header{})
}

// checkClock compares the clocks, because some signatures are valid for only 300 s (spec mailbox.md).
func (d *doctor) checkClock(ctx context.Context) (status, text, advice string) {
	const most, some = 300 * time.Second, 5 * time.Second
	start := time.Now()
	resp, err := d.get(ctx, "/healthz")
	if err != nil {
		return statusWarn, err.Error(), "does the port speak HTTP?"
	}
	date, err := http.ParseTime(resp.Header.Get("Date"))
	if err != nil {
		return statusWarn, "the relay does not say what time it is", "let a proxy in front pass the Date header on"
	}
	// Date has whole seconds, so half of one is added.
	off := date.Add(500 * time.Millisecond).Sub(start.Add(time.Since(start) / 2)).Round(time.Second)
	switch {
	case off.Abs() > most:
		return statusFail, fmt.Sprintf("the relay's clock is off by %v", off), "set both clocks, with NTP"
	case off.Abs() > some:
		return statusWarn, fmt.Sprintf("the relay's clock is off by %v", off), "set both clocks, with NTP"
	}
	return statusOK, "the clocks agree", ""
}

func (d *doctor) checkReady(ctx context.Context) (status, text, advice string) {
	resp, err := d.get(ctx, "/readyz")
	if err != nil {
		return statusWarn, err.Error(), "does the port speak HTTP?"
	}
	body, _ := io.ReadAll(resp.Body)
	answer := strings.TrimSpace(string(body))
	switch resp.StatusCode {
	case http.StatusOK:
		if strings.Contains(answer, "full") {
			return statusWarn, "the relay says " + answer, storeRemedy
		}
		return statusOK, "the relay says " + answer, ""
	case http.StatusServiceUnavailable:
		return statusFail, "the relay says " + answer, "wait for it to come back; if it is overloaded, see its metrics"
	}
	if redirect := httpconn.RedirectOf(resp); redirect != nil {
		return statusWarn, "GET /readyz: " + redirect.Error(), redirectAdvice
	}
	return statusWarn, "GET /readyz is answered with " + resp.Status, "no harm if it is another program's relay, or behind a proxy that keeps probes inside"
}

const redirectAdvice = "if the relay has moved there, give its clients the new URL; otherwise correct the proxy"

const upgradeAdvice = "a reverse proxy must pass the Upgrade and Connection headers on, over HTTP/1.1; for nginx, add " +
	`proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection "upgrade";`

// dropsUpgrade reports whether a valid WebSocket request gets one of the answers that a relay
// gives to a plain HTTP request.
func (d *doctor) dropsUpgrade(ctx context.Context) bool {
	resp, err := d.Get(ctx, *d.URL, http.Header{
		"Upgrade":               {"websocket"},
		"Connection":            {"Upgrade"},
		"Sec-Websocket-Version": {"13"},
		"Sec-Websocket-Key":     {"AAAAAAAAAAAAAAAAAAAAAA=="},
	})
	if err != nil {
		return false
	}
	switch resp.StatusCode {
	case http.StatusOK: // any web server may say that, so look for the relay behind it
		body, _ := io.ReadAll(resp.Body)
		if strings.HasPrefix(string(body), "This is a sotto relay") {
			return true
		}
		health, err := d.get(ctx, "/healthz")
		return err == nil && health.StatusCode == http.StatusOK && strings.HasPrefix(health.Header.Get("Content-Type"), "text/plain")
	case http.StatusFound:
		to, err := resp.Location()
		return err == nil && to.Host == d.URL.Host && strings.HasSuffix(to.Path, demo.Path)
	case http.StatusBadRequest:
		return resp.Header.Get("Sec-Websocket-Version") != ""
	}
	return resp.StatusCode == http.StatusUpgradeRequired || resp.StatusCode == http.StatusHTTPVersionNotSupported
}
