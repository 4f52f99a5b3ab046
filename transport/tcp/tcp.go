// Package tcp carries messages over TCP, with or without TLS. A server calls [NewListener], and a
// client calls [Dialer]. Both yield a [transport.Conn]; package transport says how to use it.
//
//	socket, err := net.Listen("tcp", "127.0.0.1:9000")
//	listener := tcp.NewListener(socket, framing{}, nil)
//	conn, err := listener.Accept()
//
//	conn, err := tcp.Dialer("127.0.0.1:9000", framing{}, nil)(ctx)
//
// TCP has no messages of its own, so both ends need the same [transport.Framing] to split the
// stream. For the brep frames of package frame, use Framing of package relay/client/brepconn,
// or declare its equivalent:
//
//	type framing struct{}
//
//	func (framing) Next(b []byte, limit int) (skip, n int, err error) { return frame.NextBrep(b, limit) }
//	func (framing) Head(dst []byte, _ int) []byte                     { return dst }
//
// The package opens no ports. It takes any net.Listener, including one for Unix sockets or one
// that reads PROXY headers. Nothing is encrypted unless [Options] and [DialOptions] set TLS.
// All messages are Binary. There are no close codes: after Close, the peer reads io.EOF.
//
// # Errors and closing
//
// If the peer breaks the protocol, the connection ends at once. Read then returns the wrapped
// error of the Framing, or a *transport.CloseError. Its code is 1009 for a message of more than
// four times the read limit, and 1013 for a message that arrives too slowly (see [ConnOptions]).
//
// If the peer disconnects, Read returns io.EOF between messages and io.ErrUnexpectedEOF within
// a message. Only TCP keep-alive, which is on, detects a peer that has silently gone.
//
// Close never waits. A goroutine sends what was already written, and ends this side of the
// stream. It closes the connection when the peer has closed its side, or after one second.
// A partly written message is not completed. A net.Conn of your own needs a CloseWrite method;
// without it, the peer may see a reset.
//
// # Memory
//
// An idle plain TCP or Unix connection holds no buffer. Any other connection, such as one with
// TLS, holds a read buffer of up to 16 KiB unless it is parked (see [transport.Parker]). It also
// queues up to 64 KiB of output, so that TryWrite never waits. A goroutine writes that queue, and
// ends when the queue is empty.
package tcp
