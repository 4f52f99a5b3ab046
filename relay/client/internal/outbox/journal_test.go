package outbox

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// A message may stay in the journal for a moment only if sending it again does no harm.
func TestErasureIsBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id := testenv.Identity(t)
		state, o := inbox.NewMemoryState(nil), newOutbox(small)
		o.cfg.Settled = func(crypto.PublicKey, Receipt, error) {}
		o.cfg.Revoked = o.cfg.Settled
		require.NoError(t, o.Restore(t.Context(), &store.Store{State: state, Identity: id}))
		o.Rewind(true)
		recorded := func() (n int) {
			synctest.Wait()
			for range state.Range(t.Context(), store.OutboxBucket+id.Public().String(), "") {
				n++
			}
			return n
		}
		send := func(typ frame.Type, s Status) [16]byte {
			m := message(1, 0)
			m.Frame.Type = typ
			m.Awaited = false
			require.NoError(t, o.Enqueue(t.Context(), m))
			o.Confirm(o.pop().Frame.ID, s)
			return m.Frame.ID
		}

		for i := 1; i <= 130; i++ {
			send(frame.TypeSealed, Stored+Status(i%2))
			require.Equal(t, i%64, recorded())
		}
		time.Sleep(100 * time.Millisecond)
		require.Zero(t, recorded(), "an incomplete batch")

		send(frame.TypeData, Stored)
		require.Zero(t, recorded(), "a legacy recipient would get it twice")
		require.True(t, o.Cancel(send(frame.TypeSealed, Handed)))
		require.Zero(t, recorded(), "a cancelled message must not be sent again")

		send(frame.TypeData, Read)
		require.Equal(t, 1, recorded())
		o.Close(io.EOF, false)
		o.CloseJournal()
		require.Zero(t, recorded())
	})
}
