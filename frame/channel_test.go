package frame_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
)

func TestChannelBounce(t *testing.T) {
	sent := frame.Channel{Recipient: [32]byte{1}, To: [16]byte{2}, From: [16]byte{3}, Kind: frame.ChannelOpen, ID: [16]byte{4}}
	bounce := sent.Bounce([32]byte{5}, frame.CodeNotHere)
	payload := bounce.Append(nil)
	_, err := frame.DecodeSealed(payload)
	require.NoError(t, err, "older relays close the connection for a payload that is too short")

	got, err := frame.DecodeChannel(payload)
	require.NoError(t, err)
	require.Equal(t, frame.Channel{
		Recipient: [32]byte{5}, To: sent.From, From: sent.To, Kind: frame.ChannelBounce, ID: sent.ID,
		Body: []byte{0, 12, 1, 0, 0, 0, 0},
	}, got)
	code, kind := got.Bounced()
	require.Equal(t, frame.CodeNotHere, code)
	require.Equal(t, frame.ChannelOpen, kind)

	_, err = frame.DecodeChannel(payload[:len(payload)-1])
	require.ErrorIs(t, err, frame.ErrMalformed)
}

func FuzzChannel(f *testing.F) {
	f.Add((&frame.Channel{Kind: frame.ChannelRecord, Body: make([]byte, 30)}).Append(nil))
	f.Add(make([]byte, 100))
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := frame.DecodeChannel(b)
		if err != nil {
			require.ErrorIs(t, err, frame.ErrMalformed)
			return
		}
		require.Equal(t, b, c.Append(nil))
		c.Bounced()
	})
}
