package transporttest_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/transporttest"
)

// An oddConn uses the freedoms that the contract gives it. It has no buffer, writes little at a time, starts with a
// small read limit, cannot skip, reports the end only once, and refuses an empty Write and a second Close.
//
// A message is a series of writes to a net.Pipe, each of which begins with whether it is the last one.
type oddConn struct {
	net.Conn
	closeOnce sync.Once

	written int // of the current message

	limit   int
	buffer  [1 + partSize]byte
	message []byte
	failure error // of all further reads
}

const partSize = 8 << 10

var oddTraits = transporttest.Traits{NoKinds: true, NoCodes: true, NoSkip: true}

func newOddPair() (a, b *oddConn) {
	left, right := net.Pipe()
	return &oddConn{Conn: left, limit: 100}, &oddConn{Conn: right, limit: 100}
}

func (c *oddConn) Read() (transport.Kind, []byte, error) {
	if c.failure != nil {
		c.Conn.Close()
		return 0, nil, c.failure
	}
	for {
		n, err := c.Conn.Read(c.buffer[:])
		if err == io.EOF {
			c.failure = errors.New("read after the end")
		}
		if err != nil {
			return 0, nil, err
		}
		c.message = append(c.message, c.buffer[1:n]...)
		if len(c.message) > c.limit {
			c.failure = errors.New("cannot skip")
			return 0, nil, transport.ErrTooLarge
		}
		if c.buffer[0] == 1 {
			whole := c.message
			c.message = nil
			return transport.Binary, whole, nil
		}
	}
}

func (c *oddConn) Write(_ transport.Kind, msgs [][]byte) (int, error) {
	if len(msgs) == 0 {
		return 0, errors.New("nothing to write")
	}
	rest, last := msgs[0][c.written:], 1
	if len(rest) > partSize {
		rest, last = rest[:partSize], 0
	}
	if _, err := c.Conn.Write(append([]byte{byte(last)}, rest...)); err != nil {
		return 0, err
	}
	c.written += len(rest)
	if last == 1 {
		c.written = 0
	}
	return last, nil
}

func (c *oddConn) Close(uint16, string) error {
	err := net.ErrClosed
	c.closeOnce.Do(func() { err = c.Conn.Close() })
	return err
}

func (c *oddConn) SetReadLimit(n int) { c.limit = n }
func (c *oddConn) Value(any) any      { return nil }

func TestOddMedium(t *testing.T) {
	transporttest.Run(t, oddTraits, func(*testing.T) (a, b transport.Conn) { return newOddPair() })
}

// A brokenConn changes long messages, ignores the read limit, takes deadlines for the end, and has no address.
type brokenConn struct{ *oddConn }

func (c brokenConn) Read() (transport.Kind, []byte, error) {
	c.limit = 1 << 20
	kind, message, err := c.oddConn.Read()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = io.EOF
	}
	if len(message) > 60_000 {
		message = bytes.ToUpper(message)
	}
	return kind, message, err
}

func (brokenConn) RemoteAddr() net.Addr { return nil }

// TestBrokenMedium runs itself in another process, since a failure cannot be caught otherwise.
func TestBrokenMedium(t *testing.T) {
	if os.Getenv("TRANSPORTTEST_CHILD") != "" {
		transporttest.Run(t, oddTraits, func(*testing.T) (transport.Conn, transport.Conn) {
			a, b := newOddPair()
			return brokenConn{a}, brokenConn{b}
		})
		return
	}
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(self, "-test.timeout=1m",
		"-test.run=^TestBrokenMedium$/^(Messages|ReadDeadline|ReadLimitEnds|CloseCode)$/forth")
	cmd.Env = append(os.Environ(), "TRANSPORTTEST_CHILD=1")
	output, err := cmd.CombinedOutput()
	require.Error(t, err)
	for _, name := range []string{"Messages", "ReadDeadline", "ReadLimitEnds", "CloseCode"} {
		assert.Contains(t, string(output), "--- FAIL: TestBrokenMedium/"+name+"/forth ")
	}
}
