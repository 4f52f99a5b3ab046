package ws

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/gorilla/websocket"

	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/stream"
	"github.com/sotto-relay/sotto/transport"
)

// DialOptions are for a Dialer.
type DialOptions struct {
	ConnOptions

	// TLS is for wss URLs; nil means the defaults of crypto/tls.
	TLS *tls.Config

	// Header is sent with the request. The token of [transport.WithToken] is added, and replaces any
	// Authorization header.
	Header http.Header

	// Subprotocols lists the subprotocols to offer, in order of preference.
	Subprotocols []string

	// Dial opens the network connection; if it is set, no proxy is used. It receives the unresolved host
	// name, so it can decide which IP addresses to allow.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Dialer returns a function that connects to a ws or wss URL; o may be nil.
// Unless o.Dial is set, it connects through the [Proxy] of the environment. Redirects
// are not followed, but their target is reported. Errors name the host, not the rest of the URL,
// and may wrap [transport.ErrInvalidAddress], [transport.ErrRejected] and [transport.ErrUnauthorized].
//
// The Conn is a [transport.TryWriter], a [transport.Batcher] and a [transport.Progresser].
//
// Under GOOS=js it uses the host's WebSocket, and the Conn implements none of these interfaces. TLS
// and Header must then be empty, a token goes into the query, and the Conn cannot detect a dead peer.
func Dialer(rawURL string, o *DialOptions) transport.Dialer {
	if o == nil {
		o = &DialOptions{}
	}
	options := o.ConnOptions.withDefaults()
	shared := new(stream.Pools)
	return func(ctx context.Context) (transport.Conn, error) {
		u, err := parseURL(rawURL)
		if err != nil {
			return nil, fmt.Errorf("ws: %w: %w", transport.ErrInvalidAddress, err)
		}
		var c transport.Conn
		if dialBrowser != nil && o.Dial == nil {
			c, err = dialBrowser(ctx, u, o)
		} else {
			c, err = dial(ctx, rawURL, o, &options, shared)
		}
		if err != nil {
			return nil, fmt.Errorf("ws: connecting to %s: %w", u.Host, err)
		}
		return c, nil
	}
}

// DialDirect connects to a ws or wss URL, and opens the network connection with d. It uses no proxy
// and follows no redirect, so the Control functions of d see every IP address that it connects to.
// That makes it suitable for mesh.Config.Dial. The Conn and the errors are those of [Dialer].
func DialDirect(ctx context.Context, rawURL string, d *net.Dialer) (transport.Conn, error) {
	return Dialer(rawURL, &DialOptions{Dial: d.DialContext})(ctx)
}

// parseURL parses a WebSocket URL. Its errors do not repeat the URL, which may contain a token.
func parseURL(rawURL string) (*url.URL, error) {
	u, err := url.Parse(rawURL)
	switch {
	case err != nil, u.Scheme != "ws" && u.Scheme != "wss", u.Host == "":
		return nil, errors.New("malformed URL; expected ws://HOST/PATH or wss://HOST/PATH")
	case u.User != nil:
		return nil, errors.New("the URL must not contain a user name or password; use a token")
	}
	return u, netconn.CheckHostPort("tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "80")))
}

func rejected(err error) error { return fmt.Errorf("%w: %w", transport.ErrRejected, err) }

// statusError adds an unexpected HTTP status to err, and marks it as a rejection unless the
// status is temporary.
func statusError(err error, status int) error {
	err = fmt.Errorf("%w: %w", err, netconn.StatusError(status))
	switch {
	case status >= 500, status == http.StatusRequestTimeout, status == http.StatusTooEarly, status == http.StatusTooManyRequests:
		return err
	}
	return rejected(err)
}

// withRedirect adds the target to the error for a response, if that is a redirect.
func withRedirect(err error, resp *http.Response) error {
	redirect := httpconn.RedirectOf(resp)
	if redirect == nil {
		return err
	}
	from := resp.Request.URL
	to, invalid := resp.Location()
	if invalid == nil && to.Scheme == from.Scheme && to.Host == from.Host && from.Path != "" && to.Path == from.Path+"/" {
		return fmt.Errorf("%w: %w; add a slash to the end of the URL's path", err, redirect)
	}
	return fmt.Errorf("%w: %w", err, redirect)
}

type openFunc func(ctx context.Context, network, address string) (net.Conn, error)

func dial(ctx context.Context, rawURL string, o *DialOptions, options *ConnOptions, shared *stream.Pools) (*conn, error) {
	var nc *answerConn
	watch := func(open openFunc) openFunc {
		return func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := open(ctx, network, address)
			if err != nil {
				return nil, err
			}
			nc = &answerConn{Conn: c, br: bufio.NewReaderSize(c, stream.MaxFirst), left: maxAnswer}
			nc.stop = context.AfterFunc(ctx, func() { c.SetDeadline(time.Unix(1, 0)) })
			return nc, nil
		}
	}
	d := websocket.Dialer{
		NetDialContext:    watch(o.open),
		NetDialTLSContext: watch(o.openTLS),
		ReadBufferSize:    1, // gorilla only shakes hands
		WriteBufferPool:   new(sync.Pool),
		Subprotocols:      o.Subprotocols,
	}
	g, resp, err := d.DialContext(ctx, rawURL, o.header(ctx))
	switch {
	case err == nil:
		err = checkAnswer(resp, o)
	case resp != nil && resp.Request.URL.Scheme == "http" && stream.WantsTLS(resp.StatusCode, resp.Body):
		err = fmt.Errorf("%w; %w", statusError(err, resp.StatusCode), stream.ErrWantsTLS)
	case resp != nil:
		if resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden {
			err = fmt.Errorf("%w: %w", transport.ErrUnauthorized, err)
		}
		err = withRedirect(statusError(err, resp.StatusCode), resp)
	case stream.TLSRejected(err):
		err = rejected(err)
	case nc != nil && nc.left < maxAnswer && !nc.broken: // the answer is not HTTP
		err = rejected(err)
	}
	if nc == nil {
		return nil, err
	}
	if !nc.stop() {
		err = ctx.Err()
	}
	if err != nil {
		nc.Close()
		return nil, err
	}
	first, _ := nc.br.Peek(nc.br.Buffered())
	c := newConn(nc.Conn, true, options, shared, first)
	c.proto = g.Subprotocol()
	u, _ := url.Parse(rawURL) // an error of either call would have failed the connection
	via, _ := Proxy(u)
	c.dialed = &netconn.Dialed{Host: u.Hostname(), Proxied: via != nil || o.Dial != nil}
	return c, nil
}

func (o *DialOptions) header(ctx context.Context) http.Header {
	token := transport.TokenOf(ctx)
	if token == "" {
		return o.Header
	}
	h := http.Header{}
	maps.Copy(h, o.Header)
	h.Set("Authorization", "Bearer "+token)
	return h
}

func (o *DialOptions) connect(ctx context.Context, scheme, network, address string) (net.Conn, error) {
	if o.Dial != nil {
		return o.Dial(ctx, network, address)
	}
	via, err := Proxy(&url.URL{Scheme: scheme, Host: address})
	if err != nil {
		return nil, err
	}
	return DialThrough(ctx, via, address)
}

func (o *DialOptions) open(ctx context.Context, network, address string) (net.Conn, error) {
	return o.connect(ctx, "ws", network, address)
}

func (o *DialOptions) openTLS(ctx context.Context, network, address string) (net.Conn, error) {
	nc, err := o.connect(ctx, "wss", network, address)
	if err != nil {
		return nil, err
	}
	nc, err = stream.ClientTLS(ctx, nc, o.TLS, address)
	return nc, stream.ExplainNoTLS(err, "ws")
}

func checkAnswer(resp *http.Response, o *DialOptions) error {
	proto := resp.Header.Get("Sec-WebSocket-Protocol")
	switch {
	case len(resp.Header.Values("Sec-WebSocket-Extensions")) > 0:
		return rejected(errors.New("the server agreed to an extension that nobody asked for"))
	case proto != "" && !slices.Contains(o.Subprotocols, proto):
		return rejected(errors.New("the server agreed to a subprotocol that nobody asked for"))
	}
	return nil
}

// maxAnswer bounds what a server may answer to the request for an upgrade.
const maxAnswer = 64 << 10

// An answerConn gives a byte at a time, so that gorilla's buffer has no more
// than the answer to the request and the frames behind it stay in br.
type answerConn struct {
	net.Conn
	br     *bufio.Reader
	left   int
	broken bool        // reading has failed
	stop   func() bool // stops watching the context
}

func (c *answerConn) Read(b []byte) (int, error) {
	if c.left == 0 {
		return 0, errors.New("the answer is too long")
	}
	c.left--
	n, err := c.br.Read(b[:1])
	c.broken = c.broken || err != nil
	return n, err
}
