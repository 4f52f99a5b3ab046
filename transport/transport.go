// Package transport defines [Conn], a connection that carries whole messages in both directions.
// Relays and clients use only this interface, so they work over any medium. The package does
// not interpret messages, authenticate peers or reconnect.
//
// Each medium has a package of its own, so that programs link only what they use:
//
//	package         server                         client
//	transport/ws    ws.Handler(handler, nil)       ws.Dialer(url, nil)
//	transport/tcp   tcp.NewListener(l, f, nil)     tcp.Dialer(address, f, nil)
//	transport/udp   udp.NewListener(sockets, o)    udp.Dialer(address, nil)
//	transport/pipe  pipe.Listen()                  the Dial method of that listener
//
// A server gets its connections from a [Listener], or has them passed to a [Handler]. A client
// calls a [Dialer]. Each side must close its own Conn.
//
// # Reading and writing
//
// Write may return before it has written everything, without an error. Call it in a loop:
//
//	conn, err := dial(ctx)
//	if err != nil {
//		return err
//	}
//	defer conn.Close(transport.CloseNormal, "")
//
//	for unsent := [][]byte{[]byte("hello")}; len(unsent) > 0; {
//		n, err := conn.Write(transport.Binary, unsent)
//		if err != nil {
//			return err
//		}
//		unsent = unsent[n:]
//	}
//	_, reply, err := conn.Read()
//
// The message that Read returns is valid only until the next Read, so copy what you keep.
// One goroutine may read while another writes. Any goroutine may set a deadline or call Close.
//
// By default, ws and tcp read messages of up to 4 MiB and 120 bytes, which is a brep frame with a
// payload of 4 MiB. Their ConnOptions.Limit changes that.
//
// # Other media
//
// A medium of your own must implement Conn, and should pass the tests of package
// transport/transporttest. [Batcher], [Parker], [Progresser] and [TryWriter] are optional
// interfaces of a Conn, which relays and clients use if they are there.
package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

// A Kind distinguishes text from binary messages, on media that have both.
type Kind uint8

const (
	Binary Kind = iota // also every message on media without kinds
	Text
)

// A Conn is a connection that carries whole messages in both directions.
//
// Read and Write may each be called by one goroutine at a time. Any goroutine may call Close,
// RemoteAddr, Value and the methods that set deadlines, at any time. Close makes all pending
// and later calls of Read and Write fail.
type Conn interface {
	// Read returns the next message. The slice is valid until the next call.
	//
	// ErrTooLarge reports a message that exceeded the read limit and was skipped; the Conn remains usable.
	// This gives the caller a chance to answer.
	//
	// A message of more than four times the limit also causes ErrTooLarge, but is too large to skip. The
	// caller can still Write an answer. The next Read fails, and closes the Conn with CloseTooLarge. A medium
	// that cannot skip messages may end the Conn in this way for every message over the limit.
	//
	// If the peer closed the connection, the error is a *CloseError, or io.EOF on media without close
	// codes. If the peer disappeared, it is io.EOF, or io.ErrUnexpectedEOF within a message. Later calls,
	// and calls after the Conn's own Close, may return any error except a deadline error. After the read
	// deadline it is os.ErrDeadlineExceeded, and Read can be called again once there is a new deadline.
	Read() (Kind, []byte, error)

	// Write writes one or more messages of one kind, in order, and returns the number of messages that
	// were written completely. It blocks until the medium accepts some data, but no longer. So
	// n may be less than len(msgs), or even 0, without an error. The caller then calls Write
	// again, beginning with the same bytes as msgs[n]; the Conn remembers how much of those it has written.
	// Write does not retain msgs. A medium need not accept anything that the peer does not read, and must not
	// accept an unlimited amount.
	//
	// If the write deadline passes before the medium has accepted any data, the error is
	// os.ErrDeadlineExceeded, and the call can be repeated.
	Write(k Kind, msgs [][]byte) (n int, err error)

	// SetReadDeadline and SetWriteDeadline set the time after which Read and Write, including
	// pending calls, fail with os.ErrDeadlineExceeded. The zero time, which is the initial
	// value, means no deadline.
	SetReadDeadline(t time.Time) error
	SetWriteDeadline(t time.Time) error

	// SetReadLimit sets the maximum size of a message in bytes, starting with the next Read. It
	// may be called only by the goroutine that reads. The initial limit is configured with the
	// medium. Relays keep it small until they know the peer.
	SetReadLimit(n int)

	// Close closes the connection without waiting for the peer. On media that support it, the peer
	// receives a close code (RFC 6455, section 7.4; 0 for none) and a reason of at most 123 bytes. Except
	// over datagrams, messages that were written completely still reach a peer that reads promptly, even
	// if the peer's own messages have not been read. A partly written message is abandoned. Calls after
	// the first have no effect. Callers ignore the error.
	Close(code uint16, reason string) error

	// RemoteAddr returns the address of the peer, or the one reported by a trusted proxy. It is never
	// nil, even after Close. The address of a session over datagrams can change.
	RemoteAddr() net.Addr

	// Value returns information from the medium, such as the TLS state or the HTTP request, or
	// nil. The keys are defined by the medium's package; see also Key.
	Value(key any) any
}

// A TryWriter is a Conn that can write without blocking. TryWrite is like Write, but returns
// immediately, with (0, nil) if the medium accepts no data at the moment, and ignores the write
// deadline. Only one goroutine at a time may call Write or TryWrite; either continues a message
// that the other has written partially.
type TryWriter interface {
	TryWrite(k Kind, msgs [][]byte) (n int, err error)
}

// A Batcher is a Conn that reports the end of each batch of messages. It calls dry on the
// reading goroutine whenever Read is about to wait, after it has returned every message that was
// received so far. SetDry may be called once, before the first Read.
type Batcher interface {
	SetDry(dry func())
}

// A Parker is a Conn that can wait for input without a goroutine, which saves the memory of a stack
// for each idle connection. Its methods may be called only by the goroutine that reads.
type Parker interface {
	// EnableParking reports whether this connection can be parked. If so, Read from then on returns
	// ErrIdle instead of waiting for a message to begin. While messages keep coming it still waits,
	// for less than a second after each. It also waits while a read deadline is set. Further calls
	// may shorten the current wait.
	EnableParking() bool

	// Park must be called after Read has returned ErrIdle, and before the next Read. It returns
	// immediately. resume is then called exactly once, on a new goroutine, and should go on reading.
	// That happens when input arrives, the connection ends or a read deadline is set, and sometimes
	// without a reason. A parked Conn can be written to, and behaves as if Read were waiting.
	Park(resume func())
}

// A Progresser is a Conn that counts the bytes it has moved, including framing, control frames
// and parts of messages. Written bytes have been accepted by the medium, and may still be in its
// buffers. Any goroutine may call Progress at any time.
//
// Both ends use it to tell a slow peer from a dead one. Without it, a message that takes over a minute to arrive
// looks like silence, and ends the connection.
type Progresser interface {
	Progress() (read, written int64)
}

// A Listener accepts connections, like a net.Listener. After Close, Accept returns
// net.ErrClosed.
type Listener interface {
	Accept() (Conn, error)
	Close() error
	Addr() net.Addr
}

// A Handler takes over connections. HandleConn may return at any time; the handler must close
// the Conn when it is done.
//
// There is no context parameter, because net/http cancels the context of a request as soon as
// ServeHTTP returns, even for hijacked connections.
type Handler interface {
	HandleConn(Conn)
}

// HandlerFunc adapts a function to the Handler interface.
type HandlerFunc func(Conn)

// HandleConn calls f(c).
func (f HandlerFunc) HandleConn(c Conn) { f(c) }

// A Dialer opens a connection to a fixed address. The context applies to dialling only, not to
// the connection.
type Dialer func(ctx context.Context) (Conn, error)

// An Admitter is a Handler that can refuse a connection before it exists. Media that support
// this call Admit first; package ws answers the upgrade request with 503 if it returns an
// error.
type Admitter interface {
	Admit(remote net.Addr) error
}

// A Key is a key for Conn.Value that is common to several media.
type Key string

// TokenKey returns the credential that the peer presented when it connected, as a string. For a
// WebSocket it is the bearer token of the HTTP request.
const TokenKey Key = "token"

// ContextKey returns a [context.Context] with the values that the host attached to the connection.
// For a WebSocket these are the values of the HTTP request's context. Its cancellation means nothing.
const ContextKey Key = "context"

// KindsKey returns true on media that distinguish Text from Binary.
const KindsKey Key = "kinds"

// DatagramKey returns the [Datagram] of a session over datagrams.
const DatagramKey Key = "datagram"

// A Datagram manages the identity of a session over datagrams, which has no connection. Each
// datagram from the peer contains the name and token of the session. The methods are safe for
// concurrent use.
type Datagram interface {
	// Renew sets the name of the session and returns a new token of 32 hexadecimal digits. Older
	// tokens remain valid until the new one has been used.
	Renew(name string) (token string)

	// Proven reports whether the peer has returned a token that was sent to its current address,
	// which proves that the address is genuine. It is false again after the session has moved to
	// another IP address.
	Proven() bool
}

// A Framing splits a byte stream into messages, for dialects over TCP. It is stateless and safe
// for concurrent use.
type Framing interface {
	// Next finds the first message in b, which is not empty and contains all data that was
	// received and not yet consumed. The message is b[skip:skip+n]; the skipped bytes before it
	// are its header. If the message is incomplete, n is 0, and Next is called again when more
	// data has arrived, without the skipped bytes.
	//
	// If the message is longer than max, Next returns an error as soon as it can tell, together
	// with the message's length, if that is known, so that it can be skipped. For an empty
	// message, Next returns ErrEmpty. After any other error with an n of 0, the stream cannot be
	// read any further.
	Next(b []byte, max int) (skip, n int, err error)

	// Head appends the header of a message of n bytes to dst and returns the extended slice. The
	// header depends only on n and has at most MaxHead bytes.
	Head(dst []byte, n int) []byte
}

// MaxHead is the maximum size of the header that [Framing.Head] appends, in bytes.
const MaxHead = 16

// ErrTooLarge is returned by [Conn.Read] for a message that exceeded the read limit.
var ErrTooLarge = errors.New("transport: message too large")

// ErrIdle is returned by the Read method of a [Parker] when the connection should be parked.
var ErrIdle = errors.New("transport: connection is idle")

// ErrEmpty is returned by [Framing.Next] for an empty message.
var ErrEmpty = errors.New("transport: empty message")

// ErrMalformed is wrapped in errors of [Conn.Read] if the peer violated the protocol of the medium
// or of its [Framing].
var ErrMalformed = errors.New("transport: malformed")

// ErrInvalidAddress is wrapped in errors of a [Dialer] that can never succeed, because its URL or
// address is malformed or has the wrong scheme.
var ErrInvalidAddress = errors.New("invalid address")

// ErrRejected is wrapped in errors of a [Dialer] that got a definite answer, which will not
// change until somebody changes a configuration: an HTTP status such as 401, 403 or 404, an
// answer in another protocol, or an untrusted certificate. Network failures and the statuses
// 408, 425, 429 and 5xx are not rejections.
var ErrRejected = errors.New("connection rejected")

// A CloseError is returned by [Conn.Read] after the connection was closed with a code, by the peer
// or by the Conn itself.
type CloseError struct {
	Code   uint16 // RFC 6455, section 7.4; CloseNoStatus if the peer sent none
	Reason string // at most 123 bytes
}

func (e *CloseError) Error() string {
	if e.Reason == "" {
		return fmt.Sprintf("transport: closed (%d)", e.Code)
	}
	return fmt.Sprintf("transport: closed (%d): %s", e.Code, e.Reason)
}

// Close codes (RFC 6455, section 7.4.1).
const (
	CloseNormal      = 1000
	CloseGoingAway   = 1001
	CloseProtocol    = 1002 // malformed data
	CloseUnsupported = 1003 // a text message where a binary one is required
	CloseNoStatus    = 1005 // never sent: the close frame had no code
	CloseInvalidUTF8 = 1007
	ClosePolicy      = 1008
	CloseTooLarge    = 1009
	CloseInternal    = 1011
	CloseTryLater    = 1013
)
