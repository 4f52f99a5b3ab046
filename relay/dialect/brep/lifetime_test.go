package brep

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

func (p *peer) lifetime(id byte, payload ...byte) {
	p.send(withID(p.frame(frame.TypeLifetime, payload), id, 0))
}

// lifetimesAtBob returns how long each stored message for the identity numbered 2 is kept.
func (r *rig) lifetimesAtBob() (lifetimes []time.Duration) {
	synctest.Wait()
	for e, err := range r.server.Inbox.Entries(r.t.Context(), relay.KeyAddress(testenv.NumberedIdentity(2).Public()), 0) {
		require.NoError(r.t, err)
		lifetimes = append(lifetimes, e.Expires.Sub(e.Stored))
	}
	return lifetimes
}

func TestExpiredLetterMakesRoomAtOnce(t *testing.T) {
	for _, isCluster := range []bool{false, true} {
		set := func(r *rig) {
			limitInbox(r, relay.DialectLimits{InboxPerSender: 1})
			r.server.Limits.PurgeInterval = time.Hour
			if isCluster {
				r.server.Cluster = clustertest.New().Node()
			} else {
				withInbox(r)
			}
		}
		bubble(t, set, func(t *testing.T, r *rig) {
			alice := r.login(testenv.NumberedIdentity(1), formExtended)
			alice.lifetime(1, 0)
			alice.toBob(1, asLetter, 10)
			alice.hears(1, frame.ReceiptStored)
			time.Sleep(time.Minute - time.Second)
			alice.toBob(2, asLetter, 10)
			alice.isRefused(2, relay.CodeQuota, false)
			time.Sleep(time.Second)
			alice.toBob(2, asLetter, 10)
			require.Equal(t, frame.ReceiptExpired, alice.receipt(1).Status)
			alice.hears(2, frame.ReceiptStored)
		})
	}
}

func TestLifetimeIsOnlyForTheNextFrame(t *testing.T) {
	const limit = time.Hour
	set := func(r *rig) {
		withInbox(r)
		limitInbox(r, relay.DialectLimits{InboxTTL: limit})
	}
	bubble(t, set, func(t *testing.T, r *rig) {
		alice := r.login(testenv.NumberedIdentity(1), formExtended)
		alice.lifetime(1, 3)
		alice.toBob(1, 0, 10)
		alice.toBob(2, 0, 10)

		alice.lifetime(4, 3) // another message comes between
		alice.toBob(3, 0, 10)
		alice.toBob(4, 0, 10)

		alice.lifetime(5, 3) // another kind of frame comes between
		alice.send(alice.frame(frame.TypePong, make([]byte, pingSize)))
		alice.toBob(5, 0, 10)

		for i, exponent := range []byte{6, 28, 63, 255} {
			alice.lifetime(byte(6+i), exponent)
			alice.toBob(byte(6+i), 0, 10)
		}
		want := []time.Duration{8 * time.Minute, limit, limit, limit, limit, limit, limit, limit, limit}
		require.Equal(t, want, r.lifetimesAtBob())
		alice.nothing()
	})
}

func TestLifetimeSurvivesAQueue(t *testing.T) {
	bubble(t, withInbox, func(t *testing.T, r *rig) {
		alice, bob := r.login(testenv.NumberedIdentity(1), formExtended), r.login(testenv.NumberedIdentity(2), formExtended)
		alice.lifetime(1, 1)
		alice.toBob(1, frame.FlagReceipt, 10)
		bob.took()
		bob.leave()
		require.Equal(t, []time.Duration{2 * time.Minute}, r.lifetimesAtBob())
	})
}

func TestLifetimeOfAnotherLengthIsMalformed(t *testing.T) {
	for _, payload := range [][]byte{nil, {1, 1}} {
		bubble(t, withInbox, func(t *testing.T, r *rig) {
			alice := r.login(testenv.NumberedIdentity(1), formExtended)
			alice.lifetime(1, payload...)
			f := alice.took()
			refusal, err := frame.DecodeError(f.Flags, f.Payload)
			require.NoError(t, err)
			require.Equal(t, frame.Code(relay.CodeMalformed), refusal.Code)
		})
	}
}
