package ws

import (
	"bufio"
	"net"
	"net/http"
	"time"
)

// responseDelay is the longest that the response to an upgrade waits for the handler's first Read or Write.
const responseDelay = 20 * time.Millisecond

// A heldResponse keeps back the response to an upgrade, so that it can share a packet with the server's
// first message. That saves a system call on each side. Its ResponseWriter must be an http.Hijacker.
type heldResponse struct {
	http.ResponseWriter
	conn recordingConn
}

func (h *heldResponse) Hijack() (_ net.Conn, buffers *bufio.ReadWriter, err error) {
	h.conn.Conn, buffers, err = h.ResponseWriter.(http.Hijacker).Hijack()
	return &h.conn, buffers, err
}

// A recordingConn collects what is written to it, and sends nothing.
type recordingConn struct {
	net.Conn
	written []byte
}

func (c *recordingConn) Write(b []byte) (int, error) {
	c.written = append(c.written, b...)
	return len(b), nil
}

// writeFirst makes response precede all frames. It must be called before c is used.
func (c *conn) writeFirst(response []byte) {
	c.w.control = response
	c.w.queue.due.Store(true)
	c.alive.Reset(min(responseDelay, c.options.PingInterval, c.options.IdleTimeout))
}
