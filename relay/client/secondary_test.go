package client

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func secondary(c *Config) { c.Secondary = true }

func TestSecondarySessions(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		b, sub := r.client(bob, nil), r.client(alice, secondary)
		handleWith(t, b, nil)
		feed, err := sub.Subscribe(t.Context(), "a/#")
		require.NoError(t, err)
		require.Equal(t, Stored, send(t, b, alice, "stored").Status)

		primary, pub := r.client(alice, nil), r.client(alice, secondary)
		publish(t, pub, "a/b", "hi")
		for p, err := range feed.Messages(t.Context()) {
			require.NoError(t, err)
			require.Equal(t, "hi", string(p.Data))
			break
		}
		require.Equal(t, Read, send(t, pub, bob, "y", Until(Read)).Status)
		send(t, b, alice, "live")
		send(t, pub, alice, "to myself")
		for _, want := range []string{"stored", "live", "to myself"} {
			require.Equal(t, want, next(t, primary).Text())
		}
		none(t, pub)
		none(t, sub)
		require.Equal(t, 4, r.dialled())
	})
}

func TestSecondarySendsFile(t *testing.T) {
	testenv.Medium(t)
	bubble(t, func(t *testing.T, r *rig) {
		alice, data := testenv.NumberedIdentity(1), content(20*part)
		r.visit(alice, emptyStore) // the secondary session lacks the keys of this card
		b := r.receiver(testenv.NumberedIdentity(2), func(b *fileReceiver) {
			save := b.policy.Accept
			b.policy.Accept = func(ctx context.Context, o FileOffer) (string, error) {
				time.Sleep(time.Second)
				r.mu.Lock()
				defer r.mu.Unlock()
				_ = r.conns[len(r.conns)-1].Close(0, "") // the sender misses the answer
				return save(ctx, o)
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, r.client(alice, secondary).SendFile(ctx, b.id.Public(), source("f", data)))
		b.has("f", data)
		require.Zero(t, r.inboxLen(alice), "no controls are left behind")
	})
}

func TestTooManySecondarySessions(t *testing.T) {
	testenv.Medium(t)
	bubble(t, func(t *testing.T, r *rig) {
		limit, alice := r.lastLimit(), testenv.NumberedIdentity(1)
		var last *Client
		for range 64 {
			last = r.client(alice, secondary)
		}
		extra := r.client(alice, func(c *Config) { c.Secondary, c.StartOffline = true, true })
		time.Sleep(time.Second)
		require.False(t, extra.requests.Online())
		require.Equal(t, "SecondarySessions", limit.Load())
		require.NoError(t, last.Close())
		time.Sleep(time.Minute)
		require.True(t, extra.requests.Online())
	})
}
