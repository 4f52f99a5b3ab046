package ws

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"sync"
	"syscall/js"
	"time"

	"github.com/sotto-relay/sotto/transport"
)

const (
	// A browser cannot stop receiving, so the connection ends if this much, beyond one message of the
	// largest size, is unread. Each message counts unreadOverhead more than its size.
	maxUnreadBytes = 64 << 20
	unreadOverhead = 256

	// Write waits while the browser holds this much, and polls, since there is no event for that.
	maxUnsentBytes = 256 << 10
	unsentPoll     = 10 * time.Millisecond
)

var dialBrowser = openBrowserConn

// A browserConn is a connection through the WebSocket API of the JavaScript host.
type browserConn struct {
	socket js.Value
	url    *url.URL

	mu            sync.Mutex
	changed       sync.Cond // any of the following has changed
	open          bool
	err           error // why the connection has ended
	unread        []browserMessage
	unreadBytes   int
	readLimit     int
	readDeadline  time.Time
	writeDeadline time.Time
}

type browserMessage struct {
	kind transport.Kind
	data []byte
}

func openBrowserConn(ctx context.Context, u *url.URL, o *DialOptions) (transport.Conn, error) {
	socket, err := newSocket(ctx, *u, o)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", transport.ErrInvalidAddress, err)
	}
	c := &browserConn{socket: socket, url: u, readLimit: o.ConnOptions.withDefaults().Limit}
	c.changed.L = &c.mu
	c.listen()
	stop := context.AfterFunc(ctx, func() { _ = c.Close(0, "") })
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.open && c.err == nil {
		c.changed.Wait()
	}
	switch {
	case !stop():
		return nil, ctx.Err()
	case !c.open:
		return nil, errors.New("the WebSocket failed to open; the browser's console has the reason")
	}
	return c, nil
}

// newSocket returns an error only for what can never succeed.
func newSocket(ctx context.Context, u url.URL, o *DialOptions) (socket js.Value, err error) {
	constructor := js.Global().Get("WebSocket")
	switch {
	case constructor.IsUndefined():
		return socket, errors.New("this JavaScript runtime has no WebSocket; use a browser or Node 22")
	case o.TLS != nil || len(o.Header) > 0:
		return socket, errors.New("a browser allows neither DialOptions.TLS nor DialOptions.Header")
	}
	if token := transport.TokenOf(ctx); token != "" {
		query := u.Query()
		query.Set("access_token", token)
		u.RawQuery = query.Encode()
	}
	u.Fragment = ""
	var protocols []any
	for _, p := range o.Subprotocols {
		protocols = append(protocols, p)
	}
	defer func() {
		if recover() != nil { // the exception may quote the token
			err = errors.New("the browser refuses the URL or subprotocols; an https page needs a wss URL")
		}
	}()
	socket = constructor.New(u.String(), protocols)
	socket.Set("binaryType", "arraybuffer")
	return socket, nil
}

// listen handles the socket's events until it has closed.
func (c *browserConn) listen() {
	events := []string{"onopen", "onmessage", "onerror", "onclose"}
	var handler js.Func
	handler = js.FuncOf(func(_ js.Value, args []js.Value) any {
		c.mu.Lock()
		defer c.mu.Unlock()
		defer c.changed.Broadcast()
		switch event := args[0]; event.Get("type").String() {
		case "open":
			c.open = true
		case "message":
			c.receive(event.Get("data"))
		default:
			c.end(closeReason(event))
			for _, name := range events {
				c.socket.Set(name, nil)
			}
			handler.Release()
		}
		return nil
	})
	for _, name := range events {
		c.socket.Set(name, handler)
	}
}

func closeReason(event js.Value) error {
	const abnormal = 1006 // there was no close frame
	if code := event.Get("code"); code.Type() == js.TypeNumber && code.Int() != abnormal {
		return &transport.CloseError{Code: uint16(code.Int()), Reason: event.Get("reason").String()}
	}
	return io.EOF
}

// receive queues a message. The caller holds mu.
func (c *browserConn) receive(data js.Value) {
	if c.err != nil {
		return
	}
	if c.unreadBytes > maxUnreadBytes+c.readLimit {
		c.end(&transport.CloseError{Code: transport.CloseTryLater, Reason: "too many unread messages"})
		c.socket.Call("close")
		return
	}
	var m browserMessage
	if data.Type() == js.TypeString {
		m = browserMessage{transport.Text, []byte(data.String())}
	} else {
		array := js.Global().Get("Uint8Array").New(data)
		m = browserMessage{transport.Binary, make([]byte, array.Length())}
		js.CopyBytesToGo(m.data, array)
	}
	c.unread = append(c.unread, m)
	c.unreadBytes += len(m.data) + unreadOverhead
}

// end records the first reason for the end of the connection. The caller holds mu.
func (c *browserConn) end(err error) {
	if c.err == nil {
		c.err = err
	}
}

// wait waits for a change, but not beyond the earlier of two times, either of which may be zero. It
// fails if the deadline has passed. The caller holds mu.
func (c *browserConn) wait(deadline, wake time.Time) error {
	if !deadline.IsZero() && !time.Now().Before(deadline) {
		return os.ErrDeadlineExceeded
	}
	for _, t := range []time.Time{deadline, wake} {
		if !t.IsZero() {
			defer time.AfterFunc(time.Until(t), func() { c.update(func() {}) }).Stop()
		}
	}
	c.changed.Wait()
	return nil
}

func (c *browserConn) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	c.changed.Broadcast()
}

func (c *browserConn) Read() (transport.Kind, []byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.unread) == 0 {
		if c.err != nil {
			return 0, nil, c.err
		}
		if err := c.wait(c.readDeadline, time.Time{}); err != nil {
			return 0, nil, err
		}
	}
	m := c.unread[0]
	c.unread[0], c.unread = browserMessage{}, c.unread[1:]
	c.unreadBytes -= len(m.data) + unreadOverhead
	if len(m.data) > c.readLimit {
		return 0, nil, transport.ErrTooLarge
	}
	return m.kind, m.data, nil
}

func (c *browserConn) Write(kind transport.Kind, msgs [][]byte) (n int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for n < len(msgs) {
		switch {
		case c.err != nil:
			return n, c.err
		case c.socket.Get("bufferedAmount").Int() < maxUnsentBytes:
			c.socket.Call("send", toJS(kind, msgs[n]))
			n++
		case n > 0:
			return n, nil
		default:
			if err := c.wait(c.writeDeadline, time.Now().Add(unsentPoll)); err != nil {
				return 0, err
			}
		}
	}
	return n, nil
}

func toJS(kind transport.Kind, data []byte) js.Value {
	if kind == transport.Text {
		return js.ValueOf(string(data))
	}
	array := js.Global().Get("Uint8Array").New(len(data))
	js.CopyBytesToJS(array, data)
	return array
}

func (c *browserConn) SetReadLimit(n int) { c.update(func() { c.readLimit = n }) }

func (c *browserConn) SetReadDeadline(t time.Time) error {
	c.update(func() { c.readDeadline = t })
	return nil
}

func (c *browserConn) SetWriteDeadline(t time.Time) error {
	c.update(func() { c.writeDeadline = t })
	return nil
}

// Close sends no code other than CloseNormal, since browsers forbid that.
func (c *browserConn) Close(code uint16, _ string) error {
	c.update(func() {
		c.end(net.ErrClosed)
		c.unread, c.unreadBytes = nil, 0
	})
	if code == transport.CloseNormal {
		c.socket.Call("close", code)
	} else {
		c.socket.Call("close")
	}
	return nil
}

func (c *browserConn) RemoteAddr() net.Addr {
	if c.url.Hostname() == "localhost" { // so that clients recognize it as loopback
		return hostAddr("127.0.0.1:" + cmp.Or(c.url.Port(), "80"))
	}
	return hostAddr(c.url.Host)
}

func (c *browserConn) Value(key any) any {
	switch protocol := c.socket.Get("protocol").String(); {
	case key == transport.KindsKey:
		return true
	case key == TLSKey && c.TLS() != nil:
		return c.TLS()
	case key == SubprotocolKey && protocol != "":
		return protocol
	}
	return nil
}

// TLS returns what little a browser reveals of a wss connection, and otherwise nil.
func (c *browserConn) TLS() *tls.ConnectionState {
	if c.url.Scheme != "wss" {
		return nil
	}
	return &tls.ConnectionState{HandshakeComplete: true, ServerName: c.url.Hostname()}
}

// A hostAddr is the host of a URL. A browser does not reveal the address behind it.
type hostAddr string

func (hostAddr) Network() string  { return "websocket" }
func (a hostAddr) String() string { return string(a) }
