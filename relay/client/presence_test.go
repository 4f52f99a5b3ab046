package client

import (
	"context"
	"errors"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

func visible(c *Config) { c.Visible = true }

// changes returns what a presence iterator yields within a minute.
func changes(t *testing.T, of func(context.Context) iter.Seq2[Presence, error]) (got []Presence) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for p, err := range of(ctx) {
		if err != nil {
			require.ErrorIs(t, err, context.DeadlineExceeded)
			break
		}
		got = append(got, p)
	}
	return got
}

func TestRoomPresence(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		aliceKey, bobKey := testenv.NumberedIdentity(1).Public(), testenv.NumberedIdentity(2).Public()
		alice, bob := r.client(testenv.NumberedIdentity(1), visible), r.client(testenv.NumberedIdentity(2), nil)
		a, b := join(t, alice, "r"), join(t, bob, "r")
		assert.Equal(t, []crypto.PublicKey{aliceKey}, b.Present(), "known when JoinRoom returns")
		assert.Equal(t, []Presence{{aliceKey, true}}, changes(t, a.Presence), "bob has not opted in")
		assert.Equal(t, 2, a.Members())

		require.NoError(t, bob.SetVisible(t.Context(), true))
		b.Leave()
		assert.Equal(t, []Presence{{bobKey, true}, {bobKey, false}}, changes(t, a.Presence))
		assert.Equal(t, 1, a.Members())
		for _, err := range b.Presence(t.Context()) {
			assert.ErrorIs(t, err, ErrClosed)
		}

		join(t, bob, "r")
		assert.Equal(t, []Presence{{bobKey, true}}, changes(t, a.Presence))
		reconnect := make(chan struct{})
		r.mu.Lock()
		r.wake = reconnect
		_ = r.conns[0].Close(0, "")
		r.mu.Unlock()
		require.NoError(t, bob.Close())
		time.Sleep(time.Second)
		assert.Len(t, a.Present(), 2, "the last known state stays")
		close(reconnect)
		assert.Equal(t, []Presence{{bobKey, false}}, changes(t, a.Presence), "only the difference")
		assert.Equal(t, []crypto.PublicKey{aliceKey}, a.Present())
	})
}

func TestWatch(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		aliceKey, bobKey := testenv.NumberedIdentity(1).Public(), testenv.NumberedIdentity(2).Public()
		online, offline := Presence{bobKey, true}, Presence{bobKey, false}
		alice, bob := r.client(testenv.NumberedIdentity(1), nil), r.client(testenv.NumberedIdentity(2), nil)
		w, err := alice.Watch(t.Context(), bobKey)
		require.NoError(t, err)
		assert.Equal(t, []Presence{offline}, changes(t, w.Changes), "connected, but invisible")

		require.NoError(t, bob.SetVisible(t.Context(), true))
		require.NoError(t, bob.Block(t.Context(), aliceKey))
		assert.Equal(t, []Presence{online, offline}, changes(t, w.Changes))
		require.NoError(t, bob.Unblock(t.Context(), aliceKey))
		assert.Equal(t, []Presence{online}, changes(t, w.Changes))

		r.stop()
		r.start()
		changes(t, w.Changes) // depends on who reconnects first
		assert.True(t, w.Online(), "both sides are restored")

		second := r.client(testenv.NumberedIdentity(2), func(c *Config) { c.Visible, c.Secondary = true, true })
		synctest.Wait()
		require.NoError(t, bob.Close())
		assert.Empty(t, changes(t, w.Changes), "another session is still visible")
		require.NoError(t, second.SetVisible(t.Context(), false))
		assert.Equal(t, []Presence{offline}, changes(t, w.Changes))
		assert.False(t, w.Online())
	})
}

func refusalCode(err error) frame.Code {
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return refused.Code
	}
	return 0
}

func TestWatchRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, hidden := newRig(t), testenv.NumberedIdentity(9).Public()
		r.limits.Dialects = map[string]relay.DialectLimits{"brep": {Watches: 1}}
		r.policy.Send = func(_ context.Context, i relay.SendInfo) error {
			if i.To.Name == string(hidden[:]) {
				return &relay.Refusal{Code: relay.CodeDenied}
			}
			return nil
		}
		c := r.start().client(testenv.NumberedIdentity(1), nil)
		_, err := c.Watch(t.Context(), hidden)
		assert.Equal(t, frame.CodeDenied, refusalCode(err))
		w, err := c.Watch(t.Context(), testenv.NumberedIdentity(2).Public())
		require.NoError(t, err)
		_, err = c.Watch(t.Context(), testenv.NumberedIdentity(3).Public())
		assert.Equal(t, frame.CodeQuota, refusalCode(err))
		w.Close()
		_, err = c.Watch(t.Context(), testenv.NumberedIdentity(3).Public())
		require.NoError(t, err)
	})
}
