package ws

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"

	"github.com/sotto-relay/sotto/internal/stream"
	"github.com/sotto-relay/sotto/transport"
	"golang.org/x/net/proxy"
)

// Proxy returns the proxy that HTTP_PROXY, HTTPS_PROXY and NO_PROXY select for a ws or wss URL,
// or nil for a direct connection. The rules are those of [http.ProxyFromEnvironment].
func Proxy(target *url.URL) (*url.URL, error) {
	u := &url.URL{Scheme: "http", Host: target.Host}
	if target.Scheme == "wss" {
		u.Scheme = "https"
	}
	p, err := proxyFromEnvironment(&http.Request{URL: u})
	if err != nil { // it may quote a password
		return nil, errProxyURL
	}
	return p, nil
}

// proxyFromEnvironment is replaced by a test, because it reads the environment only once.
var proxyFromEnvironment = http.ProxyFromEnvironment

var errProxyURL = fmt.Errorf("%w: HTTP_PROXY and HTTPS_PROXY must be http, https or socks5 URLs", transport.ErrInvalidAddress)

// DialThrough opens a TCP connection to address (HOST:PORT) through an http, https or socks5
// proxy, which resolves the name. If via is nil, the connection is direct. Use it in
// DialOptions.Dial for a proxy other than that of the environment.
func DialThrough(ctx context.Context, via *url.URL, address string) (nc net.Conn, err error) {
	if via == nil {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	switch via.Scheme {
	case "http", "https":
		nc, err = dialTunnel(ctx, via, address)
	case "socks5", "socks5h":
		var d proxy.Dialer
		if d, err = proxy.FromURL(via, proxy.Direct); err == nil {
			nc, err = d.(proxy.ContextDialer).DialContext(ctx, "tcp", address)
		}
	default:
		return nil, errProxyURL
	}
	if err != nil {
		return nil, fmt.Errorf("proxy %s (see HTTP_PROXY, HTTPS_PROXY and NO_PROXY): %w", via.Host, err)
	}
	return nc, nil
}

// dialTunnel connects to address through an HTTP proxy.
func dialTunnel(ctx context.Context, via *url.URL, address string) (net.Conn, error) {
	host := net.JoinHostPort(via.Hostname(), cmp.Or(via.Port(), via.Scheme))
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", host)
	if err != nil {
		return nil, err
	}
	nc := raw
	if via.Scheme == "https" {
		t, err := stream.ClientTLS(ctx, raw, nil, host)
		if err != nil {
			return nil, err
		}
		nc = tlsTunnel{t}
	}
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	err = requestTunnel(nc, via.User, address)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		raw.Close()
		return nil, err
	}
	return nc, nil
}

// A tlsTunnel hides the type of a connection to an https proxy, so that TLSKey does not report
// it as encrypted all the way to the server.
type tlsTunnel struct{ *tls.Conn }

func requestTunnel(nc net.Conn, user *url.Userinfo, address string) error {
	r := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: address}, Host: address, Header: http.Header{}}
	if user != nil {
		password, _ := user.Password()
		r.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	if err := r.Write(nc); err != nil {
		return err
	}
	// The client speaks first in both TLS and HTTP, so only the response can be buffered.
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(nc, maxAnswer)), r)
	if err == nil && resp.StatusCode/100 != 2 {
		err = statusError(errors.New("CONNECT was refused"), resp.StatusCode)
		err = withRedirect(err, resp)
	}
	return err
}
