package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

// A remote is a relay as clients reach it.
type remote struct {
	url     *url.URL
	address string // without what only the relay cares for: its name in trust
	ca      string // a file with the authorities to believe, or empty
	pass
}

// parseRemote reads the URL of a relay, which what names for the user.
func parseRemote(what, raw, ca string) (*remote, error) {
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
	r := &remote{url: u, ca: ca}
	if !r.isWeb() && (u.Port() == "" || u.Path != "" && u.Path != "/" || u.RawQuery != "" && u.RawQuery != "dialect=brep") {
		return nil, fmt.Errorf("%s must have the form %s://HOST:PORT", what, u.Scheme)
	}
	if ca != "" && !r.isTLS() {
		return nil, fmt.Errorf("--ca requires TLS; use wss:// or tls:// in %s, or leave out --ca", what)
	}
	short := *u
	short.RawQuery, short.ForceQuery = "", false
	r.address = short.String()
	return r, nil
}

func (r *remote) isWeb() bool { return r.url.Scheme == "ws" || r.url.Scheme == "wss" }

func (r *remote) isTLS() bool { return r.url.Scheme == "wss" || r.url.Scheme == "tls" }

func (r *remote) usesProxy() bool {
	proxy, _ := ws.Proxy(r.url)
	return r.isWeb() && proxy != nil
}

// hostPort returns where the relay listens.
func (r *remote) hostPort() string {
	port := r.url.Port()
	switch {
	case port != "":
	case r.isTLS():
		port = "443"
	default:
		port = "80"
	}
	return net.JoinHostPort(r.url.Hostname(), port)
}

// clientConfig returns the configuration of a client with this identity at the relay.
func (r *remote) clientConfig(id *crypto.Identity) (*client.Config, error) {
	roots, err := r.roots()
	if err != nil {
		return nil, err
	}
	o := dial.Options{Token: r.token, Header: r.header}
	if roots != nil {
		o.TLS = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	}
	return dial.Config(r.url.String(), id, &o)
}

// dialer returns the way to the relay. The login must present r.token too.
func (r *remote) dialer() (transport.Dialer, error) {
	config, err := r.clientConfig(nil)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) (transport.Conn, error) {
		return config.Dial(transport.WithToken(ctx, r.token))
	}, nil
}

// roots returns the authorities to believe; nil stands for those of the system.
func (r *remote) roots() (*x509.CertPool, error) {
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
