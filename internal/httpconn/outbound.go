package httpconn

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"time"

	"github.com/sotto-relay/sotto/internal/input"
)

// An Endpoint is a URL. It is safe for concurrent use.
type Endpoint struct {
	url    *url.URL
	client *http.Client
}

// NewEndpoint returns the endpoint of an http or https URL. Each request, with its response, may take the given
// time. Redirects are not followed.
func NewEndpoint(rawURL string, timeout time.Duration) (*Endpoint, error) {
	u, err := url.Parse(input.Token(rawURL))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return nil, errors.New("expected https://HOST/PATH or http://HOST/PATH")
	}
	return NewEndpointWith(u, timeout, nil), nil
}

// NewEndpointWith is like NewEndpoint for a URL that has been checked. transport may be nil.
func NewEndpointWith(u *url.URL, timeout time.Duration, transport http.RoundTripper) *Endpoint {
	return &Endpoint{url: u, client: WithoutRedirects(&http.Client{Timeout: timeout, Transport: transport})}
}

// Host returns the part of the URL that may be logged.
func (e *Endpoint) Host() string { return e.url.Host }

// IsExposed reports whether requests leave the machine without TLS.
func (e *Endpoint) IsExposed() bool {
	ip, _ := netip.ParseAddr(e.url.Hostname())
	return e.url.Scheme == "http" && e.url.Hostname() != "localhost" && !ip.IsLoopback()
}

// Do returns the body of a successful response, which the caller must close. If the status is not 2xx, the
// error is a [*StatusError].
func (e *Endpoint) Do(ctx context.Context, method string, header http.Header, body []byte) (io.ReadCloser, error) {
	response, err := e.Send(ctx, method, header, body)
	if err != nil {
		return nil, err
	}
	if response.StatusCode/100 != 2 {
		_ = response.Body.Close()
		return nil, StatusOf(response)
	}
	return response.Body, nil
}

// Send returns the response whatever its status. The caller must close its body.
func (e *Endpoint) Send(ctx context.Context, method string, header http.Header, body []byte) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, e.url.String(), bytes.NewReader(body))
	if err != nil {
		return nil, withoutURL(err)
	}
	request.Header.Set("User-Agent", "sotto")
	maps.Copy(request.Header, header)
	response, err := e.client.Do(request)
	if err != nil {
		return nil, withoutURL(err)
	}
	return response, nil
}

// StatusOf describes a response that has reported no success.
func StatusOf(response *http.Response) *StatusError {
	redirect := RedirectOf(response)
	if redirect != nil && len(redirect.Path) > 1 {
		redirect.Path = "/..." // any part of an endpoint's path may be secret
	}
	return &StatusError{Code: response.StatusCode, RetryAfter: retryAfter(response.Header), Redirect: redirect}
}

// retryAfter reads the header Retry-After, which holds seconds or a date (RFC 9110, section 10.2.3).
func retryAfter(header http.Header) time.Duration {
	const longest = time.Hour
	value := header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, longest)
	}
	date, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(header.Get("Date")) // the server's clock may differ from ours
	if err != nil {
		now = time.Now()
	}
	return min(max(date.Sub(now), 0), longest)
}

func withoutURL(err error) error {
	if wrapper, ok := errors.AsType[*url.Error](err); ok {
		return wrapper.Err
	}
	return err
}

// A StatusError is a response that reports no success.
type StatusError struct {
	Code       int
	RetryAfter time.Duration  // the pause that the server asks for, up to an hour; zero if none
	Redirect   *RedirectError // nil unless the status is 3xx
}

func (e *StatusError) Error() string {
	if e.Redirect != nil {
		return fmt.Sprintf("%v (status %d); configure the new URL if you trust it", e.Redirect, e.Code)
	}
	return fmt.Sprintf("the server answers with status %d %s", e.Code, http.StatusText(e.Code))
}

// IsTemporary reports whether the same request may succeed later.
func (e *StatusError) IsTemporary() bool {
	return e.Code >= 500 || e.Code == http.StatusRequestTimeout || e.Code == http.StatusTooManyRequests
}
