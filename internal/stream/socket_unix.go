//go:build unix

package stream

import (
	"io"
	"net"
	"syscall"
	"time"
)

// A socket is a TCP or Unix connection used without net.Conn's loops: it is
// written without waiting, and waited for without holding a buffer.
type socket struct {
	owner *Conn
	raw   syscall.RawConn

	// Of a read.
	rn     int
	rerr   error
	onRead func(fd uintptr) bool

	// Of a write.
	wbuf    []byte
	wn      int
	werr    error
	onWrite func(fd uintptr) bool // nil until a write waits
	onPut   func(fd uintptr)
}

// newSocket returns nil for a connection that must be used as a net.Conn.
func newSocket(c *Conn) *socket {
	raw := rawConn(c.nc)
	if raw == nil {
		return nil
	}
	s := &socket{owner: c, raw: raw}
	s.onRead = s.tryRead // made once, as each is an allocation
	s.onPut = func(fd uintptr) { s.tryWrite(fd) }
	return s
}

// read waits, without a buffer, until there is something to read, and reads it into the
// owner's Buffer. Only a goroutine at a time.
func (s *socket) read() (int, error) {
	if err := s.raw.Read(s.onRead); err != nil {
		return 0, err
	}
	switch {
	case s.rerr != nil:
		return 0, &net.OpError{Op: "read", Net: "tcp", Err: s.rerr}
	case s.rn == 0:
		return 0, io.EOF
	}
	return s.rn, nil
}

func (s *socket) tryRead(fd uintptr) bool {
	b := s.owner.readSpace()
	for {
		s.rn, s.rerr = syscall.Read(int(fd), b)
		switch s.rerr {
		case syscall.EINTR:
			continue
		case syscall.EAGAIN:
			s.owner.releaseSpace()
			return false
		}
		return true
	}
}

// Put is the outlet's. A deadline is for who waits: that of an earlier write, which has
// passed, must not keep a PONG back.
func (s *socket) Put(b []byte, wait bool) (int, error) {
	s.wbuf = b
	var err error
	if wait {
		if s.onWrite == nil {
			s.onWrite = s.tryWrite
		}
		err = s.raw.Write(s.onWrite)
	} else {
		err = s.raw.Control(s.onPut)
	}
	s.wbuf = nil
	switch {
	case err != nil:
		return 0, err
	case s.werr != nil:
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: s.werr}
	}
	s.owner.written.Add(int64(s.wn))
	return s.wn, nil
}

func (s *socket) tryWrite(fd uintptr) bool {
	for {
		s.wn, s.werr = writeSocket(fd, s.wbuf)
		switch s.werr {
		case syscall.EINTR:
			continue
		case syscall.EAGAIN:
			s.wn, s.werr = 0, nil
			return false
		}
		return true
	}
}

func (s *socket) SetDeadline(t time.Time) error { return s.owner.nc.SetWriteDeadline(t) }

func (s *socket) Flushed() error { return nil }
