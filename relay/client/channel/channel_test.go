package channel_test

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client/channel"
)

func TestMessages(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		a, b := r.connect(t)
		require.Equal(t, r.Bob.Key(), a.Peer())
		require.Equal(t, r.Alice.Key(), b.Peer())
		for _, text := range []string{"hello", "", strings.Repeat("x", channel.MaxMessage)} {
			send(t, a, text)
			expect(t, b, text)
			send(t, b, text)
			expect(t, a, text)
		}
		require.ErrorIs(t, a.Send(t.Context(), make([]byte, channel.MaxMessage+1)), channel.ErrTooLarge)

		require.NoError(t, a.CloseWrite())
		require.ErrorIs(t, a.Send(t.Context(), nil), net.ErrClosed)
		expectError(t, b, io.EOF)
		send(t, b, "the other direction is open")
		require.NoError(t, b.Close())
		expect(t, a, "the other direction is open")
		expectError(t, a, io.EOF)
		require.NoError(t, a.Close())
		expectError(t, a, net.ErrClosed)
	})
}
