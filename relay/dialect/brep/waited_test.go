package brep

import (
	"encoding/binary"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestWaitedPrecedesMessagesThatHaveWaited(t *testing.T) {
	check := func(t *testing.T, here, there *rig) {
		a, bob, carol := here.login(testenv.NumberedIdentity(1), formExtended), testenv.NumberedIdentity(2), testenv.NumberedIdentity(3)
		time.Sleep(time.Second)
		sent := time.Now()
		a.data(bob, string(make([]byte, 64<<10)))
		a.data(carol, "not asked for")
		time.Sleep(2 * time.Second)
		require.Equal(t, "not asked for", there.login(carol, formExtended).text())

		b := there.loginWith(bob, frame.FlagLoginWaited|frame.FlagLoginIncoming)
		waited := b.next()
		require.Equal(t, frame.TypeWaited, waited.Type)
		require.EqualValues(t, sent.UnixMilli(), binary.BigEndian.Uint64(waited.Payload))
		require.Equal(t, frame.TypeIncoming, b.next().Type)
		require.Equal(t, frame.TypeData, b.next().Type)
		a.data(bob, "live")
		require.Equal(t, "live", b.text())
	}
	bubble(t, func(r *rig) { r.server.Inbox = inbox.NewMemory(nil) }, func(t *testing.T, r *rig) { check(t, r, r) })
	synctest.Test(t, func(t *testing.T) {
		db := clustertest.New()
		here, _ := spiedRig(t, db)
		there, _ := spiedRig(t, db)
		check(t, here, there)
	})
}
