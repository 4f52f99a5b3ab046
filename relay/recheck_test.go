package relay

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A session that is closing for another reason cannot be checked, but may be the one that was revoked.
func TestReauthenticateWaitsForClosingSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var revoked atomic.Bool
		s := &Server{
			Authenticate: func(context.Context, Credentials) (Permit, error) {
				if revoked.Load() {
					time.Sleep(time.Millisecond)
					return Permit{}, &Refusal{Code: CodeNotAuthenticated}
				}
				return Permit{}, nil
			},
			Trace: &Trace{Closed: func(ConnInfo, *Refusal) { time.Sleep(100 * time.Millisecond) }},
		}
		alice := newBench(t, s, words{}).as("alice")
		synctest.Wait()
		require.NoError(t, alice.Close(0, ""))
		synctest.Wait()
		require.EqualValues(t, 1, s.Stats().Sessions)

		revoked.Store(true)
		s.Reauthenticate()
		require.Zero(t, s.Stats().Sessions)
	})
}
