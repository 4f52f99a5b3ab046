package mesh

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	relayclient "github.com/sotto-relay/sotto/relay/client"
)

// Whichever standby session has the role draws the mail from other relays.
func TestStandbySessions(t *testing.T) {
	testenv.Long(t)
	bubble(t, func(t *testing.T, w *world) {
		a, b := w.start("a", "c"), w.start("b", "c")
		w.start("c", "")
		settle()
		ann, bob := a.user(testenv.NumberedIdentity(1)), testenv.NumberedIdentity(2)
		write := func(text string) {
			_, err := ann.Send(t.Context(), bob.Public(), relayclient.Text(text))
			require.NoError(t, err)
		}
		shared := func(c *relayclient.Config) { c.SharedIdentity, c.Store = true, inbox.NewMemoryState(nil) }
		write("stored")
		phone, laptop := b.user(bob, shared), b.user(bob, shared)
		require.Equal(t, "stored", letter(t, phone))
		settle()

		write("unread")
		require.NoError(t, laptop.ClaimPrimary(t.Context()))
		require.Equal(t, "unread", letter(t, laptop))
		require.NoError(t, laptop.Close())
		time.Sleep(2 * time.Hour) // the laptop's attachment has expired
		write("later")
		require.Equal(t, "later", letter(t, phone))
		w.balanced()
	})
}
