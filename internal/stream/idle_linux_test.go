package stream

import (
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// parkable returns a Conn with parking enabled, whose messages are whatever one Fill reads.
func parkable(t *testing.T) (c *Conn, peer net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	peer, err = net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	nc, err := l.Accept()
	require.NoError(t, err)
	c = new(Conn)
	c.Init(nc, Config{Pools: new(Pools), In: new(Buffer), Partial: func() bool { return false }})
	t.Cleanup(func() { peer.Close(); c.End(net.ErrClosed, nil) })
	require.NoError(t, c.BeginRead())
	require.True(t, c.EnableParking())
	require.Equal(t, ErrIdle, c.Fill())
	return c, peer
}

func TestOnlyMessagesDelayParking(t *testing.T) {
	c, peer := parkable(t)
	for _, isMessage := range []bool{false, true} {
		resumed := make(chan struct{})
		c.Park(func() { close(resumed) })
		assert.Nil(t, c.in.B)
		peer.Write([]byte{1})
		<-resumed
		require.NoError(t, c.Fill())
		if isMessage {
			c.EndRead(nil, nil)
		}
		require.Equal(t, ErrIdle, c.Fill())
		assert.Equal(t, isMessage, c.idle.by != past, "waited for more")
	}
}

func TestParkingFails(t *testing.T) {
	c, peer := parkable(t)
	var limit syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}))
	filled := make(chan error)
	c.Park(func() { filled <- c.Fill() })
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
	assert.Zero(t, c.ticket)
	peer.Write([]byte{1})
	assert.NoError(t, <-filled)
	assert.Greater(t, time.Until(c.idle.by), quietTime, "the goroutine stays")
}
