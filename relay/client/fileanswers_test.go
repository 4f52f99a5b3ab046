package client

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

// A replyLoser loses replies to secondary sessions, as a relay of the first release does.
type replyLoser struct{ transport.Conn }

func (c replyLoser) Write(k transport.Kind, msgs [][]byte) (int, error) {
	for _, msg := range msgs {
		if f, err := frame.DecodeBrep(msg); err == nil && f.IsReply() {
			msg[frame.BrepHeaderSize] ^= 1 // the recipient's key
		}
	}
	return c.Conn.Write(k, msgs)
}

// startBehindOldRelay starts a transfer that takes 20 s, from a secondary session that gets no replies.
func startBehindOldRelay(t *testing.T, r *rig) (sender *Client, wait func() error) {
	bob := testenv.NumberedIdentity(2)
	r.client(bob, func(c *Config) {
		c.Files = &FilePolicy{Accept: SaveTo(t.TempDir(), SaveLimits{}), Event: func(FileEvent) { time.Sleep(time.Second) }}
		c.Dial = func(ctx context.Context) (transport.Conn, error) {
			conn, err := r.dial(ctx)
			return replyLoser{conn}, err
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	sender = r.client(testenv.NumberedIdentity(1), secondary)
	return sender, background(ctx, sender, bob.Public(), source("f", content(20*part)))
}

func TestPromotionLastsForOneTransfer(t *testing.T) {
	testenv.Medium(t)
	bubble(t, func(t *testing.T, r *rig) {
		alice := testenv.NumberedIdentity(1)
		send(t, r.client(testenv.NumberedIdentity(3), nil), alice, "waiting")
		sender, wait := startBehindOldRelay(t, r)
		require.NoError(t, wait())
		time.Sleep(time.Minute)
		require.True(t, sender.requests.Online())
		require.False(t, r.server.Online(relay.KeyAddress(alice.Public())))
		require.Equal(t, "waiting", next(t, r.client(alice, nil)).Text())
	})
}

func TestPromotionYieldsToThePrimarySession(t *testing.T) {
	testenv.Medium(t)
	// A login between the sender's question and its own login is replaced.
	for _, loginFirst := range []bool{true, false} {
		bubble(t, func(t *testing.T, r *rig) {
			var primary *Client
			if loginFirst {
				primary = r.client(testenv.NumberedIdentity(1), nil)
			}
			sender, wait := startBehindOldRelay(t, r)
			if !loginFirst {
				time.Sleep(10 * time.Second)
				primary = r.client(testenv.NumberedIdentity(1), nil)
			}
			_ = wait()
			require.NoError(t, primary.Err())
			require.NoError(t, sender.Err())
		})
	}
}
