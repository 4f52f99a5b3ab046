package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func skewed(d time.Duration) func(*Config) {
	return func(c *Config) {
		emptyStore(c)
		c.Now = func() time.Time { return time.Now().Add(d) }
	}
}

func TestWrongClockIsHarmless(t *testing.T) {
	for _, d := range []time.Duration{15 * time.Minute, -15 * time.Minute, 14 * time.Hour, -14 * time.Hour} {
		bubble(t, func(t *testing.T, r *rig) {
			bob, wire := testenv.NumberedIdentity(2), tap(t, r.dial)
			var named *ClockError
			b := r.client(bob, func(c *Config) {
				skewed(d)(c)
				c.Trace = &Trace{ClockSkew: func(e *ClockError) { named = e }}
			})
			synctest.Wait()
			require.Equal(t, &ClockError{d}, named)
			send(t, r.client(testenv.NumberedIdentity(1), func(c *Config) { skewed(-d)(c); withTap(wire)(c) }), bob, "x")
			require.Equal(t, "x", next(t, b).Text())
			require.Equal(t, []byte{3}, wire.sent())
		})
	}
}

// The relay's time would make these cards valid, and is used only to explain why they are not.
func TestVeryWrongClockIsNamed(t *testing.T) {
	for _, d := range []time.Duration{-365 * day, 365 * day} {
		bubble(t, func(t *testing.T, r *rig) {
			bob := testenv.NumberedIdentity(2)
			r.visit(bob, emptyStore)
			a := r.client(testenv.NumberedIdentity(1), skewed(d))
			_, err := a.Send(t.Context(), bob.Public(), Text("x"))
			require.ErrorIs(t, err, ErrCardTime)
			require.ErrorAs(t, err, new(*ClockError))
			require.ErrorAs(t, a.PublishCard(t.Context()), new(*ClockError))
		})
	}
}
