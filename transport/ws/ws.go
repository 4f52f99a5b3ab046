// Package ws carries messages over WebSocket (RFC 6455). A server mounts a [Handler], and a client
// calls [Dialer]. Both yield a [transport.Conn]; package transport says how to use it.
//
//	http.Handle("/ws", ws.Handler(transport.HandlerFunc(func(conn transport.Conn) {
//		defer conn.Close(transport.CloseNormal, "")
//		// Read and write. Each connection has its own goroutine.
//	}), nil))
//
//	conn, err := ws.Dialer("ws://127.0.0.1:8080/ws", nil)(ctx)
//
// The package is not an HTTP server. Listening and the server's TLS are left to your http.Server.
//
// # Errors and closing
//
// If the peer breaks the protocol or a limit, the connection ends with a close code, and Read
// returns a *transport.CloseError with that code:
//
//	1002  a malformed frame
//	1007  a text message that is not UTF-8
//	1008  more than 16,384 empty fragments in a message
//	1009  a message of more than four times the read limit
//	1013  more than 100 control frames in a second, a slow message or a silent peer (see ConnOptions)
//
// If the peer disconnects without a close frame, Read returns io.EOF between messages and
// io.ErrUnexpectedEOF within a message. Write does not check that a text message is UTF-8.
//
// Close never waits. A goroutine sends the close frame, unless a message is partly written.
// It closes the network connection when the peer has closed its side, or after one second.
// For the code 0 and the reserved codes 1005, 1006 and 1015, the close frame has no code.
//
// # Implementation
//
// gorilla/websocket performs the opening handshake, but this package reads and writes the frames.
// A Conn must be able to read again after a deadline, skip a message that is too large, and
// resume a partial write, which that library cannot do. This also lets many small messages go
// out in one system call.
//
// An idle plain TCP or Unix connection holds no buffer. Any other connection, such as one with
// TLS, holds a read buffer of up to 16 KiB unless it is parked (see [transport.Parker]). It also
// queues up to 64 KiB of output, so that TryWrite never waits. A goroutine writes that queue, and
// ends when the queue is empty.
package ws
