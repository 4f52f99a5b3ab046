package client

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/transport"
)

// countJoins counts what JoinedGroups yields.
func (m *teammate) countJoins(t *testing.T) *atomic.Int32 {
	count := new(atomic.Int32)
	joined := m.JoinedGroups(t.Context())
	go func() {
		for _, err := range joined {
			if err == nil {
				count.Add(1)
			}
		}
	}()
	quiesce()
	return count
}

func TestReturnIsReportedWithoutLetters(t *testing.T) {
	for name, option := range map[string]func(*Config){"standby": shared, "secondary": beSecondary} {
		t.Run(name, func(t *testing.T) {
			withHost(t, func(t *testing.T, owner *teammate) {
				var isStalled atomic.Bool
				phone := owner.invite(t, 2, shared, loseLetters(&isStalled))
				laptop := phone.device(option)
				laptop.listen(t, "door", NamesClear)
				joins := laptop.countJoins(t)
				isStalled.Store(true)
				require.NoError(t, owner.Remove(t.Context(), phone.key))
				quiesce()
				require.ErrorIs(t, laptop.Group.Err(), ErrRemoved)
				require.NoError(t, owner.Add(t.Context(), phone.key))
				quiesce()
				require.EqualValues(t, 2, joins.Load())
				require.NoError(t, laptop.Group.Err())
			})
		})
	}
}

func TestReturnIsReportedAfterAReconnect(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		r := owner.r
		phone := owner.invite(t, 2)
		require.NoError(t, phone.Close())
		var isOff atomic.Bool
		laptop := phone.device(beSecondary, offlineWhile(&isOff))
		laptop.listen(t, "door", NamesClear)
		joins := laptop.countJoins(t)
		require.NoError(t, owner.Remove(t.Context(), phone.key))
		quiesce()
		r.restartOnState(r.state)
		require.EqualValues(t, 1, joins.Load(), "a new connection is no return")

		isOff.Store(true)
		r.restartOnState(r.state)
		require.NoError(t, owner.Add(t.Context(), phone.key))
		isOff.Store(false)
		time.Sleep(2 * time.Minute)
		require.EqualValues(t, 2, joins.Load())
	})
}

// A member of a large group cannot present its roster, so without a notice it only finds that the relay does not list it.
func TestReturnIsReportedAfterAMissedRemoval(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		require.NoError(t, owner.Add(t.Context(), absentKeys(9)...))
		var isOff atomic.Bool
		bob := owner.invite(t, 2, offlineWhile(&isOff), ignoreRemovedSignals)
		joins := bob.countJoins(t)
		isOff.Store(true)
		owner.r.restartOnState(owner.r.state)
		require.NoError(t, owner.Remove(t.Context(), bob.key))
		isOff.Store(false)
		time.Sleep(2 * time.Minute)
		require.EqualValues(t, 1, joins.Load())
		require.NoError(t, owner.Add(t.Context(), bob.key))
		quiesce()
		require.EqualValues(t, 2, joins.Load())
	})
}

// The phone accepts an outdated invitation, so the laptop looks for the group while the relay does not list their identity.
func TestReturnReachesADeviceThatHasLookedInVain(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		decided := make(chan struct{})
		phone := owner.invite(t, 2, shared, ignoreRemovedSignals, func(c *Config) {
			c.AcceptGroup = func(context.Context, Invitation) bool {
				<-decided
				return true
			}
		})
		joins := phone.device(shared).countJoins(t)
		require.NoError(t, owner.Remove(t.Context(), phone.key))
		quiesce()
		close(decided)
		time.Sleep(time.Minute)
		require.Zero(t, joins.Load())
		require.NoError(t, owner.Add(t.Context(), phone.key))
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, joins.Load())
	})
}

var ignoreRemovedSignals = filterIncoming(func(f *frame.Brep) bool {
	prefix, _ := roster.Signal{Kind: roster.Removed}.Encode()
	return !bytes.HasPrefix(f.ID[:], prefix)
})

// offlineWhile keeps a client from connecting while isOff is set.
func offlineWhile(isOff *atomic.Bool) func(*Config) {
	return func(c *Config) {
		dial := c.Dial
		c.Dial = func(ctx context.Context) (transport.Conn, error) {
			if isOff.Load() {
				return nil, errDown
			}
			return dial(ctx)
		}
	}
}

// absentKeys returns the keys of identities that never connect.
func absentKeys(n int) (keys []crypto.PublicKey) {
	for i := range n {
		keys = append(keys, testenv.NumberedIdentity(byte(100+i)).Public())
	}
	return keys
}
