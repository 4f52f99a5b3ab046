package ws

import (
	"bytes"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/stream"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/transport"
)

// inFragments returns the frames of a binary message. The masking key is zero.
func inFragments(message []byte, size int, masked bool) (frames []byte) {
	opcode := byte(opBinary)
	for part := range slices.Chunk(message, size) {
		start := len(frames)
		frames = append(appendHead(frames, opcode, len(part), masked, [4]byte{}), part...)
		frames[start] &^= bitFin
		opcode = opContinuation
	}
	return appendHead(frames, opContinuation, 0, masked, [4]byte{})
}

func TestLargeMessageInSmallFragments(t *testing.T) {
	testenv.Medium(t)
	for size, length := range map[int]int{1: 256 << 10, 64: 4 << 20, 256: 4 << 20} {
		message := bytes.Repeat([]byte("0123456789abcdef"), length/16)
		for _, toServer := range []bool{true, false} {
			listener, err := net.Listen("tcp", "127.0.0.1:0") // a socket, because it is read in larger pieces
			require.NoError(t, err)
			defer listener.Close()
			near, err := net.Dial("tcp", listener.Addr().String())
			require.NoError(t, err)
			defer near.Close()
			far, err := listener.Accept()
			require.NoError(t, err)
			options := ConnOptions{}.withDefaults()
			c := newConn(far, !toServer, &options, new(stream.Pools), nil)
			defer c.Close(transport.CloseNormal, "")

			go near.Write(inFragments(message, size, toServer))
			_, got, err := c.Read()
			require.NoError(t, err, "fragments of %d bytes", size)
			assert.True(t, bytes.Equal(message, got))
		}
	}
}

// A peer that sends more than 1 KiB/s, but mostly as headers, cannot hold a message open.
func TestFragmentHeadersEarnNoTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := piped()
		go io.Copy(io.Discard, client)
		go func() {
			for second := range slices.Chunk(inFragments(make([]byte, 30_000), 1, true), 2100) {
				if _, err := client.Write(second); err != nil {
					return
				}
				time.Sleep(time.Second)
			}
		}()
		begin := time.Now()
		_, _, err := server.Read()
		assert.Equal(t, &transport.CloseError{Code: transport.CloseTryLater, Reason: "message takes too long"}, err)
		assert.Less(t, time.Since(begin), 20*time.Second)
		client.Close()
		time.Sleep(time.Minute)
	})
}
