package tunnel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/terminal"
	"github.com/sotto-relay/sotto/relay/client/channel"
)

// A tcpStream is a TCP connection as a localStream. Unless splice succeeds, it ends with a reset, even
// if this process is killed.
type tcpStream struct {
	conn    *net.TCPConn
	writing chan struct{} // a lock, held during Write
	failure error         // failure is the error of a Write. It is guarded by writing.
	ended   atomic.Bool   // Read has returned io.EOF
}

func newTCPStream(conn *net.TCPConn) *tcpStream {
	_ = conn.SetLinger(0) // fails only if the connection has ended
	return &tcpStream{conn: conn, writing: make(chan struct{}, 1)}
}

// splice joins the connection to ch, and closes both.
func (s *tcpStream) splice(ctx context.Context, ch *channel.Channel, timeout time.Duration) error {
	defer s.conn.Close()
	err := splice(ctx, ch, s, timeout)
	if err == nil {
		_ = s.conn.SetLinger(-1)
	}
	if err != nil || !s.ended.Load() {
		s.drain(ctx, timeout)
	}
	return err
}

// drain waits until the other end has all that was written, or has taken nothing for the timeout. A reset
// would discard the rest, and even a regular close becomes one if more input arrives.
func (s *tcpStream) drain(ctx context.Context, timeout time.Duration) {
	go func() { _, _ = io.Copy(io.Discard, s.conn) }() // it may not read until it has finished writing
	least, progress := math.MaxInt, time.Now()
	for pause := time.Millisecond; time.Since(progress) < timeout; pause = min(2*pause, time.Second) {
		left, known := Unacknowledged(s.conn)
		switch {
		case !known:
			timeout = min(timeout, time.Second)
		case left == 0:
			return
		case left < least:
			least, progress = left, time.Now()
		}
		if !retry.Sleep(ctx, pause) {
			return
		}
	}
}

func (s *tcpStream) IsSocket() bool { return true }

// IsClosed asks the kernel. If that cannot see the other end, keep-alive probes get a reset once the other
// kernel has forgotten the connection, and an empty write shows it.
func (s *tcpStream) IsClosed() bool {
	select {
	case s.writing <- struct{}{}:
		defer func() { <-s.writing }()
		_, err := s.conn.Write(nil)
		return err != nil || isOrphan(s.conn)
	default:
		return false // a Write is running, and will find out
	}
}

// failedWriteDelay is how long a Write that has failed may take to record that.
const failedWriteDelay = time.Second

// Read does not mistake a reset for the end of the stream. The kernel reports a reset only once, so if
// a concurrent Write got it, a read returns EOF.
func (s *tcpStream) Read(p []byte) (int, error) {
	n, err := s.conn.Read(p)
	if err != io.EOF {
		return n, err
	}
	select {
	case s.writing <- struct{}{}:
		defer func() { <-s.writing }()
		if s.failure != nil {
			return n, s.failure
		}
	case <-time.After(failedWriteDelay): // the Write is blocked, so the connection is alive
	}
	s.ended.Store(true)
	return n, io.EOF
}

func (s *tcpStream) Write(p []byte) (int, error) {
	s.writing <- struct{}{}
	defer func() { <-s.writing }()
	n, err := s.conn.Write(p)
	if err == nil {
		return n, nil
	}
	if !errors.Is(err, syscall.EPIPE) { // otherwise the reset came after a FIN, or Read has reported it
		s.failure = err
	}
	return n, errLocalClosed
}

// CloseWrite fails only if the connection has ended, and Read tells how.
func (s *tcpStream) CloseWrite() error {
	_ = s.conn.CloseWrite()
	return nil
}

// stdio is standard input and output as a localStream.
type stdio struct {
	in       io.Reader
	out      io.Writer
	endInput func() error // nil unless the input is a terminal
}

// newStdio ends the input of a terminal together with the output, since nobody would know that
// the program is waiting for Ctrl-D.
func newStdio(ctx context.Context, con *console.Console) *stdio {
	in, out := con.Confirming(ctx, con.Stdin), con.RawStdout
	if !terminal.Is(con.Stdin) {
		return &stdio{in: in, out: out}
	}
	r, w := io.Pipe()
	go func() { // a read of standard input cannot be interrupted, so this may last until the program exits
		_, err := io.Copy(w, in)
		w.CloseWithError(err)
	}()
	return &stdio{in: r, out: out, endInput: w.Close}
}

func (s *stdio) Read(p []byte) (int, error) {
	n, err := s.in.Read(p)
	if err != nil && err != io.EOF && err != console.ErrInterrupted {
		err = fmt.Errorf("cannot read standard input: %w", err)
	}
	return n, err
}

func (s *stdio) Write(p []byte) (int, error) {
	n, err := s.out.Write(p)
	if console.IsBrokenPipe(err) {
		return n, console.ErrOutputClosed
	}
	if err != nil {
		err = fmt.Errorf("cannot write to standard output: %w", err)
	}
	return n, err
}

func (s *stdio) IsSocket() bool { return false }

func (s *stdio) IsClosed() bool { return false }

func (s *stdio) CloseWrite() error {
	if s.endInput != nil {
		_ = s.endInput() // never fails
	}
	if out, ok := s.out.(io.Closer); ok {
		if err := out.Close(); err != nil {
			return fmt.Errorf("cannot close standard output: %w", err)
		}
	}
	return nil
}
