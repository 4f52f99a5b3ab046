//go:build long || medium

package tunnel

import (
	"net"
	"runtime"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m) }

func TestResetSeenByWriteIsNoEOF(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer l.Close()
	near, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	require.NoError(t, err)
	defer near.Close()
	far, err := l.AcceptTCP()
	require.NoError(t, err)
	require.NoError(t, far.SetLinger(0)) // Close sends a reset
	require.NoError(t, far.Close())
	stream := newTCPStream(near)
	for err == nil {
		_, err = stream.Write([]byte("x"))
	}
	_, err = stream.Read(make([]byte, 1))
	reset := syscall.ECONNRESET
	if runtime.GOOS == "windows" {
		reset = 10054 // WSAECONNRESET
	}
	assert.ErrorIs(t, err, reset)
}

func TestListenIsLoopbackOnly(t *testing.T) {
	for text, want := range map[string]string{
		"8000": "127.0.0.1:8000", "LocalHost:8000": "127.0.0.1:8000", "127.0.0.2:0": "127.0.0.2:0", "[::1]:8000": "[::1]:8000",
	} {
		got, err := ParseLoopback(text)
		require.NoError(t, err)
		assert.Equal(t, want, got.String())
	}
	for _, text := range []string{":8000", "0.0.0.0:8000", "[::]:8000", "192.0.2.1:8000", "localhost.example:8000", "*:8000"} {
		_, err := ParseLoopback(text)
		assert.ErrorContains(t, err, "not a loopback address", text)
	}
}
