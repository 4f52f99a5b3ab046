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
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/transport/ws"
)

// Get sends a GET for the path and query of u to the relay's host, and returns the start of the response.
func (r *Remote) Get(ctx context.Context, u url.URL, header http.Header) (*http.Response, error) {
	web, err := r.webClient(ctx)
	if err != nil {
		return nil, err
	}
	defer web.CloseIdleConnections()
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
	request.Close = header.Get("Upgrade") == ""
	resp, err := httpconn.WithoutRedirects(web).Do(request)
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

// webClient returns an HTTP client that reaches the relay as its WebSocket does. ctx limits its dialling.
func (r *Remote) webClient(ctx context.Context) (*http.Client, error) {
	roots, err := r.Roots()
	if err != nil {
		return nil, err
	}
	proxy, err := ws.Proxy(r.URL)
	if err != nil {
		return nil, err
	}
	return &http.Client{
		Transport: &http.Transport{
			DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
				return ws.DialThrough(ctx, proxy, address)
			},
			MaxIdleConnsPerHost:    8,
			MaxResponseHeaderBytes: 64 << 10,
			TLSClientConfig:        &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}

// RunWithoutLogin calls do with an HTTP client for the relay's public files, and cancels it after timeout without
// progress. The client sends the headers for a proxy, but no token.
func (a *Account) RunWithoutLogin(
	ctx context.Context, timeout time.Duration, do func(context.Context, *http.Client) error,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	web, err := a.webClient(context.WithoutCancel(ctx)) // an erasure may follow an interrupt
	if err != nil {
		return err
	}
	connections := web.Transport.(*http.Transport)
	defer connections.CloseIdleConnections()
	web.Transport = watchedTransport{connections, a}
	a.Watchdog.conns, a.Watchdog.timeout = &a.conns, timeout
	a.Watchdog.Reset()
	watching.Go(func() { a.Watchdog.run(ctx, cancel) })
	return do(ctx, web)
}

// A watchedTransport adds the account's headers to requests, and tells its Watchdog of what the relay answers.
type watchedTransport struct {
	next    http.RoundTripper
	account *Account
}

func (t watchedTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	request = request.Clone(request.Context())
	maps.Copy(request.Header, t.account.Header)
	request.Host = cmp.Or(request.Header.Get("Host"), request.Host)
	response, err := t.next.RoundTrip(request)
	if err == nil && response.Header.Get(fileframe.RelayHeader) != "" {
		response.Body = watchedBody{response.Body, &t.account.Watchdog}
	}
	return response, err
}

type watchedBody struct {
	io.ReadCloser
	watchdog *Watchdog
}

func (b watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		b.watchdog.Answered()
	}
	return n, err
}
