package webpush

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestStandbyHoldsBackPushesOnceItHasTheRole(t *testing.T) {
	inBothWorlds(t, func(w *world) {
		ann, bob := w.person(0), w.person(0).logOut()
		bob.config.SharedIdentity = true
		laptop := bob.logIn().Client
		bob.logIn().subscribe()
		require.NoError(w, laptop.Close())
		time.Sleep(time.Second)

		ann.send(bob, "unread")
		require.Empty(w, bob.requests(time.Minute))
		ann.send(bob.logOut(), "absent")
		require.Len(w, bob.requests(time.Minute), 1)
	})
}
