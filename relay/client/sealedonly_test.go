package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestSealedOnly(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		dropped := make(chan error, 10)
		b := r.client(bob, func(c *Config) {
			c.AcceptUnsealed = false
			c.SealedOnly = true
			c.Contacts = contactsOf(a.cfg.Identity)
			c.Trace = &Trace{Dropped: func(_ crypto.PublicKey, why error) { dropped <- why }}
		})
		for _, protection := range []SendOption{Clear(), Signed()} {
			send(t, a, bob, "x", protection)
			synctest.Wait()
			require.Len(t, dropped, 1)
			require.ErrorIs(t, <-dropped, ErrNotSealed)
		}
		send(t, a, bob, "sealed")
		require.Equal(t, "sealed", next(t, b).Text())
		require.Zero(t, r.inboxLen(bob))
	})
}

func TestPushedLettersAreSealedAndInTime(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		c := r.client(testenv.NumberedIdentity(1), func(c *Config) { c.AcceptUnsealed = false })
		pushed := func(options ...SendOption) *Letter {
			m, err := c.sender.prepare(t.Context(), c.Key(), Text("x"), sendOptionsOf(options))
			require.NoError(t, err)
			time.Sleep(time.Second)
			return openPushed(&c.cfg, c.receiver.keys, &m.Frame)
		}
		require.Equal(t, "x", pushed(dueIn(time.Minute)).Text())
		require.Nil(t, pushed(dueIn(time.Second)))
		require.Nil(t, pushed(Signed()))

		c = r.client(testenv.NumberedIdentity(2), func(c *Config) {
			c.AcceptUnsealed = false
			c.Contacts = contactsOf(c.Identity)
		})
		require.NotNil(t, pushed(Signed()))
		require.Nil(t, pushed(Clear()))

		c = r.client(testenv.NumberedIdentity(3), nil)
		require.NotNil(t, pushed(Clear()))
	})
}
