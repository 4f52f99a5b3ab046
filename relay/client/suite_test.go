package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/internal/cards"
	"github.com/sotto-relay/sotto/transport"
)

// A lateCardConn delays put_card and everything behind it.
type lateCardConn struct {
	transport.Conn
	t     *testing.T
	delay time.Duration
}

func (c lateCardConn) Write(k transport.Kind, msgs [][]byte) (int, error) {
	for _, b := range msgs {
		if f, err := frame.DecodeBrep(b); err == nil && f.Type == frame.TypeRequest && readRequest(c.t, f.Payload).Verb == "put_card" {
			time.Sleep(c.delay)
		}
	}
	return c.Conn.Write(k, msgs)
}

func withLateCard(t *testing.T, r *rig, delay time.Duration, secondary bool) func(*Config) {
	return func(c *Config) {
		c.Secondary = secondary
		c.Dial = func(ctx context.Context) (transport.Conn, error) {
			conn, err := r.dial(ctx)
			return lateCardConn{conn, t, delay}, err
		}
	}
}

func TestNewPublishesCard(t *testing.T) {
	for _, secondary := range []bool{false, true} {
		bubble(t, func(t *testing.T, r *rig) {
			var suite crypto.Suite
			a := r.client(testenv.NumberedIdentity(1), func(c *Config) {
				c.Trace = &Trace{Sealed: func(_ crypto.PublicKey, _ [16]byte, s crypto.Suite) { suite = s }}
			})
			bob, start := testenv.NumberedIdentity(2), time.Now()
			r.client(bob, withLateCard(t, r, 2*time.Second, secondary))
			require.Equal(t, 2*time.Second, time.Since(start))
			send(t, a, bob, "at once")
			require.Equal(t, crypto.SuiteXWing, suite)
		})
	}
}

func TestNewOutlastsUnansweredCard(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		start := time.Now()
		r.client(testenv.NumberedIdentity(1), withLateCard(t, r, 2*cards.Patience, false))
		require.Equal(t, cards.Patience, time.Since(start))
		time.Sleep(cards.Patience)
	})
}

func TestMissingCardIsForgottenSoon(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob, lookups := testenv.NumberedIdentity(2), tap(t, r.dial)
		lookups.answer(func(card []byte) []byte { return card })
		sent := make(map[[16]byte]crypto.Suite)
		a := r.client(testenv.NumberedIdentity(1), func(c *Config) {
			c.Dial = lookups.Dial
			c.Trace = &Trace{Sealed: func(_ crypto.PublicKey, id [16]byte, s crypto.Suite) { sent[id] = s }}
		})
		for range 3 {
			send(t, a, bob, "early")
		}
		require.Equal(t, 1, lookups.timesAsked())

		b := r.client(bob, nil)
		time.Sleep(time.Second)
		synctest.Wait()
		send(t, a, bob, "late")
		send(t, a, bob, "signed", Signed())
		for _, want := range []crypto.Suite{crypto.SuiteX25519, crypto.SuiteX25519, crypto.SuiteX25519, crypto.SuiteXWing, 0} {
			l := next(t, b)
			require.Equal(t, want, l.Suite, l.Text())
			require.Equal(t, want, sent[l.ID], l.Text())
		}
	})
}
