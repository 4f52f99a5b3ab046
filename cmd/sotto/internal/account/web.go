package account

import (
	"cmp"
	"context"
	"crypto/tls"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/sotto-relay/sotto/transport/ws"
)

// Get sends a GET for the path and query of u to the relay's host, and returns the start of the response.
func (r *Remote) Get(ctx context.Context, u url.URL, header http.Header) (*http.Response, error) {
	roots, err := r.Roots()
	if err != nil {
		return nil, err
	}
	u.Scheme, u.Host = "http", r.URL.Host
	if r.IsTLS() {
		u.Scheme = "https"
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	maps.Copy(header, r.Header)
	if r.Token != "" && header.Get("Authorization") == "" {
		header.Set("Authorization", "Bearer "+r.Token)
	}
	request.Header, request.Host = header, cmp.Or(header.Get("Host"), request.Host)
	proxy, err := ws.Proxy(r.URL)
	if err != nil {
		return nil, err
	}
	web := &http.Client{
		Transport: &http.Transport{
			DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
				return ws.DialThrough(ctx, proxy, address)
			},
			DisableKeepAlives:      true,
			MaxResponseHeaderBytes: 64 << 10,
			TLSClientConfig:        &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := web.Do(request)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusSwitchingProtocols {
		return resp, nil
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, 128))
	resp.Body = io.NopCloser(strings.NewReader(string(body)))
	return resp, err
}
