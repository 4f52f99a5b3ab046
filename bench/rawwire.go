package main

import (
	"bytes"
	"context"
	"crypto/subtle"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"math"
	"net"
)

const (
	// A read buffer grows when a read fills it, so that idle connections stay small.
	minReadBuffer = 1 << 10
	maxReadBuffer = 64 << 10

	opBinary = 2
	opClose  = 8 // the first of the control frames
	opPing   = 9
	opPong   = 10

	final, masked = 0x80, 0x80 // in the first and the second byte of a frame
)

// mask repeats the masking key of all WebSocket frames that are sent.
var mask = bytes.Repeat([]byte{0x5b, 0xc1, 0x9e, 0x47}, 1024)

// A wire is a connection of a raw client, over TCP or WebSocket, that presents what it receives as
// a stream of bytes. It ignores pings unless onPing is set. One goroutine may read while another writes.
type wire struct {
	conn      net.Conn
	websocket bool
	maxBuffer int
	onPing    func(payload []byte) // may be nil

	out []byte // to be written by flush

	in       []byte // received and not consumed; a part of buf
	buf      []byte
	partial  []byte // the start of a WebSocket frame's header, or of a control frame; follows in
	unread   int    // bytes of the current WebSocket frame that have not been received
	isFilled bool   // the last read has filled buf
}

// dialWire connects to the trial's server, until the trial ends. The path applies to WebSocket only.
func dialWire(t *trial, path string) (*wire, error) {
	return t.server.dialWire(t, new(net.Dialer), path)
}

func (s *server) dialWire(t *trial, dialer *net.Dialer, path string) (*wire, error) {
	conn, err := dialer.DialContext(t.ctx, "tcp", s.address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(t.ctx, func() { conn.Close() })
	w := &wire{conn: conn, maxBuffer: maxReadBuffer, buf: make([]byte, minReadBuffer)}
	if s.tls != nil {
		w.conn = tls.Client(conn, s.tls)
	}
	if s.scheme == "tcp" {
		return w, nil
	}
	return w, w.upgrade(s.address, path)
}

func (w *wire) upgrade(host, path string) error {
	w.out = fmt.Appendf(w.out, "GET %s HTTP/1.1\r\nHost: %s\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"+
		"Sec-WebSocket-Key: c290dG8gYmVuY2htYXJrcw==\r\nSec-WebSocket-Version: 13\r\n\r\n", path, host)
	for err := w.flush(); ; err = w.read() {
		if err != nil {
			return err
		}
		if head, rest, ok := bytes.Cut(w.in, []byte("\r\n\r\n")); ok {
			if !bytes.HasPrefix(head, []byte("HTTP/1.1 101")) {
				return fmt.Errorf("the server has refused the WebSocket: %q", head)
			}
			w.websocket, w.in = true, rest[:0]
			return w.unwrap(rest)
		}
	}
}

// beginMessage prepares for a message of n bytes, less than 64 KiB. The caller appends it to out
// and then calls endMessage.
func (w *wire) beginMessage(n int) {
	switch {
	case !w.websocket:
	case n < 126:
		w.out = append(append(w.out, final|opBinary, masked|byte(n)), mask[:4]...)
	default:
		w.out = append(append(w.out, final|opBinary, masked|126, byte(n>>8), byte(n)), mask[:4]...)
	}
}

func (w *wire) endMessage(n int) {
	for b := w.out[len(w.out)-n:]; w.websocket && len(b) > 0; {
		b = b[subtle.XORBytes(b, b, mask):]
	}
}

// pong answers a WebSocket ping.
func (w *wire) pong(payload []byte) error {
	w.out = append(append(w.out, final|opPong, masked|byte(len(payload))), mask[:4]...)
	w.out = append(w.out, payload...)
	w.endMessage(len(payload))
	return w.flush()
}

func (w *wire) flush() error {
	if len(w.out) == 0 {
		return nil
	}
	_, err := w.conn.Write(w.out)
	w.out = w.out[:0]
	return err
}

// A splitter returns the size of the first message of a protocol in b, or zero if it is incomplete.
type splitter func(b []byte) (int, error)

// next waits for a message and consumes it. The result is valid until the next read.
func (w *wire) next(split splitter) ([]byte, error) {
	for {
		n, err := split(w.in)
		if err != nil {
			return nil, err
		}
		if n > 0 {
			b := w.in[:n]
			w.in = w.in[n:]
			return b, nil
		}
		if err := w.read(); err != nil {
			return nil, err
		}
	}
}

// exchange flushes, and returns the next message.
func (w *wire) exchange(split splitter) ([]byte, error) {
	if err := w.flush(); err != nil {
		return nil, err
	}
	return w.next(split)
}

// batch waits for a message, and passes it to handle together with all others that have been received.
func (w *wire) batch(split splitter, handle func([]byte) error) error {
	b, err := w.next(split)
	for err == nil {
		if err := handle(b); err != nil {
			return err
		}
		n, err := split(w.in)
		if n == 0 || err != nil {
			return err
		}
		b, w.in = w.in[:n], w.in[n:]
	}
	return err
}

// read reads from the connection once, and adds the data to in. Earlier slices of in become invalid.
func (w *wire) read() error {
	if w.isFilled && len(w.buf) < w.maxBuffer {
		w.buf = make([]byte, 2*len(w.buf))
	}
	kept := copy(w.buf, w.in)
	start := kept + copy(w.buf[kept:], w.partial)
	if start == len(w.buf) {
		return fmt.Errorf("the server has sent a message of more than %d bytes", len(w.buf))
	}
	n, err := w.conn.Read(w.buf[start:])
	if err != nil {
		return err
	}
	w.isFilled = start+n == len(w.buf)
	if !w.websocket {
		w.in = w.buf[:start+n]
		return nil
	}
	w.in = w.buf[:kept]
	return w.unwrap(w.buf[kept : start+n])
}

// unwrap appends the payloads of the WebSocket frames in b to in, which b follows in buf.
func (w *wire) unwrap(b []byte) error {
	for {
		n := min(w.unread, len(b))
		w.in, b, w.unread = append(w.in, b[:n]...), b[n:], w.unread-n
		w.partial = b
		header, size, ok := frameHeader(b)
		switch {
		case !ok:
			return nil
		case b[0]&0x0f < opClose:
			b, w.unread = b[header:], size
		case len(b) < header+size:
			return nil
		case b[0]&0x0f == opClose:
			return fmt.Errorf("the server has closed the WebSocket: %q", b[header:header+size])
		default:
			if b[0]&0x0f == opPing && w.onPing != nil {
				w.onPing(b[header : header+size])
			}
			b = b[header+size:]
		}
	}
}

// frameHeader returns the sizes of the header and the payload of a server's WebSocket frame, if b has the header.
func frameHeader(b []byte) (header, size int, ok bool) {
	switch {
	case len(b) >= 2 && b[1] < 126:
		return 2, int(b[1]), true
	case len(b) >= 4 && b[1] == 126:
		return 4, int(binary.BigEndian.Uint16(b[2:])), true
	case len(b) >= 10:
		return 10, int(binary.BigEndian.Uint64(b[2:]) & math.MaxInt32), true
	}
	return 0, 0, false
}
