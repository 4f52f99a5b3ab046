package transfer

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// killed sends the first parts of a file in a new run of a sender, and falls silent.
func (r *network) killed(from byte, to *node, name string, data []byte, count int) *hand {
	h := r.hand(r.t, testenv.NumberedIdentity(from), to.key)
	h.id = h.NewID()
	for _, p := range parts(name, data)[:count] {
		h.part(p)
	}
	return h
}

func TestAbandonedTransfersYieldToAnySender(t *testing.T) {
	run(t, func(t *testing.T, r *network) {
		friend := testenv.NumberedIdentity(1).Public()
		b := r.receiver(testenv.NumberedIdentity(9), func(n *node) {
			n.policy.Transfers, n.policy.Known = 4, func(k crypto.PublicKey) bool { return k == friend }
		})
		for from := range byte(3) {
			r.killed(1+from, b, "killed", content(2*part), 1)
			time.Sleep(time.Second)
		}
		eve := r.receiver(testenv.NumberedIdentity(4), nil)
		require.ErrorIs(t, eve.sendFile(t.Context(), b.key, source("early", content(2))), ErrTooMany)
		time.Sleep(abandonedAfter)
		require.NoError(t, eve.sendFile(t.Context(), b.key, source("late", content(2))))
		require.Equal(t, []string{"hidden", "hidden", "late"}, b.saved())
		synctest.Wait()
		e := b.events[len(b.events)-2]
		require.ErrorIs(t, e.Err, ErrStalled)
		require.Equal(t, testenv.NumberedIdentity(2).Public(), e.From, "the idlest of those that make room for a stranger")
	})
}

func TestRestartedSenderResumes(t *testing.T) {
	run(t, func(t *testing.T, r *network) {
		b, data := r.receiver(testenv.NumberedIdentity(9), nil), content(3*part)
		r.killed(1, b, "a", data, 3)
		for range 5 {
			r.killed(1, b, "a", data, 1)
		}
		require.Equal(t, []string{"hidden"}, b.saved())
		e, _ := b.last()
		require.EqualValues(t, FirstPartSize+2*part, e.Done)

		a, f := r.receiver(testenv.NumberedIdentity(1), nil), source("a", data)
		for _, name := range []string{"a", "a (2)"} {
			f.Transfer = a.NewID()
			require.NoError(t, a.sendFile(t.Context(), b.key, f))
			b.has(name, data)
		}
	})
}

func TestOnlyTheSameFileOfAnotherRunIsSuperseded(t *testing.T) {
	run(t, func(t *testing.T, r *network) {
		b, data := r.receiver(testenv.NumberedIdentity(9), nil), content(2*part)
		a := r.killed(1, b, "a", data, 1)
		for _, a.id = range [][16]byte{a.NewID(), {1}} {
			a.part(parts("a", data)[0])
		}
		r.killed(1, b, "b", data, 1)
		r.killed(2, b, "a", data, 1)
		require.Equal(t, 5, b.downloads())
	})
}

func TestRefusedTakeoverLeavesNothing(t *testing.T) {
	run(t, func(t *testing.T, r *network) {
		var offers atomic.Int32
		b := r.receiver(testenv.NumberedIdentity(9), func(n *node) {
			n.policy.Accept = func(context.Context, Offer) (string, error) {
				if offers.Add(1) > 1 {
					return "", ErrRefused
				}
				return n.dir, nil
			}
		})
		for range 2 {
			r.killed(1, b, "a", content(2*part), 1)
		}
		require.Empty(t, b.saved())
	})
}
