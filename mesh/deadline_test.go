package mesh

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	relayclient "github.com/sotto-relay/sotto/relay/client"
)

// Letters wait at one relay, and their recipient logs in at another when the deadline of the first has passed.
func TestDeadlineAcrossRelays(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", ""), w.start("b", "a")
		settle()
		revoked := make(chan error, 8)
		ann := a.user(testenv.NumberedIdentity(1), func(c *relayclient.Config) {
			c.Trace = &relayclient.Trace{Revoked: func(_ crypto.PublicKey, _ relayclient.Receipt, err error) { revoked <- err }}
		})
		bob := testenv.NumberedIdentity(2)
		send := func(text string, lifetime time.Duration) {
			r, err := ann.Send(t.Context(), bob.Public(), relayclient.Text(text), relayclient.Deadline(time.Now().Add(lifetime)))
			require.NoError(t, err)
			require.Equal(t, relayclient.Stored, r.Status)
		}
		send("unlock", 90*time.Second) // which the relay keeps for two minutes
		send("lock", time.Hour)
		time.Sleep(90 * time.Second)

		// By Bob's own clock, both letters are in time.
		there := b.user(bob, func(c *relayclient.Config) {
			c.Now = func() time.Time { return time.Now().Add(-time.Minute) }
		})
		require.Equal(t, "lock", letter(t, there))
		settle()
		require.NotEmpty(t, revoked)
		require.ErrorIs(t, <-revoked, relayclient.ErrDeadline)
		require.Zero(t, a.stored()+b.stored())
		w.balanced()
	})
}

func TestLifetimeAtTheSendersRelay(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		a := w.start("a", "")
		w.start("b", "a")
		settle()
		ann := a.login(testenv.NumberedIdentity(1))
		ann.send(frame.TypeLifetime, textID("poll"), 0, []byte{1})
		ann.sealed(testenv.NumberedIdentity(2), "poll")
		time.Sleep(time.Minute)
		require.Equal(t, 1, a.stored())
		time.Sleep(3 * time.Minute)
		require.Zero(t, a.stored())
		w.balanced()
	})
}
