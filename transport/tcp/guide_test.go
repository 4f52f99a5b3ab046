package tcp_test

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
	"github.com/sotto-relay/sotto/transport/transporttest"
)

// TestBrepFraming is the test of docs/custom.md.
func TestBrepFraming(t *testing.T) {
	t.Parallel()
	framing := brepconn.Framing{}
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	dialer := tcp.Dialer(socket.Addr().String(), framing, nil)

	listener := tcp.NewListener(socket, framing, nil)
	defer listener.Close()
	transporttest.Run(t, transporttest.Traits{BrepFrames: true}, func(t *testing.T) (a, b transport.Conn) {
		a, err := dialer(t.Context())
		require.NoError(t, err)
		b, err = listener.Accept()
		require.NoError(t, err)
		return a, b
	})
}
