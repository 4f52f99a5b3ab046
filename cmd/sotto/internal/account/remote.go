package account

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

// A Remote is the address of a relay, with what a client needs to connect to it.
type Remote struct {
	URL       *url.URL
	Address   string // the URL without its query; the relay's key is remembered under this name
	Source    string // where the user can correct the URL, for errors
	KeySource string // the same for its required key, if that is from a file
	ca        string // a file of trusted CA certificates, or empty
	credentials
}

// ParseRemote reads the URL of a relay. what names the URL in errors.
func ParseRemote(what, raw, ca string) (*Remote, error) {
	u, err := input.URL(raw)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", what, err)
	case u.Scheme == "udp":
		return nil, fmt.Errorf("%s: this command cannot use udp://; use ws://, wss://, tcp:// or tls://", what)
	case strings.Contains(u.Path, "access_token"), u.Query().Has("access_token") && u.Scheme != "ws" && u.Scheme != "wss":
		return nil, fmt.Errorf("%s has an access_token in the wrong place; give the token with --token or SOTTO_TOKEN", what)
	case u.Fragment != "":
		return nil, fmt.Errorf("%s must not contain a #; give the relay's key with --relay-key, and a pairing link as the TO of sotto send", what)
	}
	r := &Remote{URL: u, Source: "--relay", ca: ca}
	if !r.IsWeb() && (u.Port() == "" || u.Path != "" && u.Path != "/" || u.RawQuery != "" && u.RawQuery != "dialect=brep") {
		return nil, fmt.Errorf("%s must have the form %s://HOST:PORT", what, u.Scheme)
	}
	if ca != "" && !r.IsTLS() {
		return nil, fmt.Errorf("--ca requires TLS; use wss:// or tls:// in %s, or leave out --ca", what)
	}
	short := *u
	short.RawQuery, short.ForceQuery = "", false
	r.Address = short.String()
	return r, nil
}

// IsAt reports whether url is a spelling of the relay's URL, apart from its query.
func (r *Remote) IsAt(url string) bool {
	other, err := ParseRemote("", url, "")
	return err == nil && input.CanonicalURL(other.Address) == input.CanonicalURL(r.Address)
}

// IsWeb reports whether the connection is a WebSocket.
func (r *Remote) IsWeb() bool { return r.URL.Scheme == "ws" || r.URL.Scheme == "wss" }

// IsTLS reports whether the connection uses TLS.
func (r *Remote) IsTLS() bool { return r.URL.Scheme == "wss" || r.URL.Scheme == "tls" }

// IsLoopback reports whether the URL works only on the relay's own machine.
func (r *Remote) IsLoopback() bool {
	ip, _ := netip.ParseAddr(r.URL.Hostname())
	return ip.IsLoopback() || r.URL.Hostname() == "localhost"
}

func (r *Remote) usesProxy() bool {
	proxy, _ := ws.Proxy(r.URL)
	return r.IsWeb() && proxy != nil
}

// HostPort returns where the relay listens.
func (r *Remote) HostPort() string {
	port := r.URL.Port()
	switch {
	case port != "":
	case r.IsTLS():
		port = "443"
	default:
		port = "80"
	}
	return net.JoinHostPort(r.URL.Hostname(), port)
}

// clientConfig returns the configuration of a client with this identity at the relay.
func (r *Remote) clientConfig(id *crypto.Identity) (*client.Config, error) {
	roots, err := r.Roots()
	if err != nil {
		return nil, err
	}
	o := dial.Options{Token: r.Token, Header: r.Header}
	if roots != nil {
		o.TLS = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	}
	return dial.Config(r.URL.String(), id, &o)
}

// Dialer returns a dialer for the relay. The login must present r.Token too.
func (r *Remote) Dialer() (transport.Dialer, error) {
	config, err := r.clientConfig(nil)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) (transport.Conn, error) {
		return config.Dial(transport.WithToken(ctx, r.Token))
	}, nil
}

// Roots returns the trusted CA certificates, or nil for those of the system.
func (r *Remote) Roots() (*x509.CertPool, error) {
	if r.ca == "" {
		return nil, nil
	}
	pem, err := input.ReadPEM(r.ca)
	if err != nil {
		return nil, fmt.Errorf("--ca: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, errors.New("--ca " + r.ca + " has no certificate in PEM")
	}
	return roots, nil
}
