package history

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// deafened returns a log of Bob. From now on, its entries reach the relay, but their confirmations are lost.
func (w *world) deafened() *Log {
	log := w.bob.open(nil)
	w.write(log, "first")
	settle()
	w.bob.network.Set(relaytest.Faults{}, relaytest.Faults{BlackHole: true})
	return log
}

func TestAConfirmationIsLostBeforeARemoval(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log := w.deafened()
		stored := w.postAll(log, []string{"stored"})[0]
		time.Sleep(time.Second)
		require.NoError(w, w.ann.group().Remove(w.Context(), w.bob.key()))
		w.bob.network.Cut()
		w.bob.network.Set(relaytest.Faults{}, relaytest.Faults{})

		err := stored.Wait(w.Context())
		require.ErrorIs(w, err, client.ErrRemoved)
		require.ErrorIs(w, err, client.ErrOutcomeUnknown)
		err = log.Append(w.Context(), []byte("never sent"))
		require.ErrorIs(w, err, client.ErrRemoved)
		require.NotErrorIs(w, err, client.ErrOutcomeUnknown)
		w.expect(w.ann.open(nil), Cursor{}, "FORMER first FORMER stored")
	})
}

func TestACallerGivesUpOnAnEntryOnItsWay(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log := w.deafened()
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		err := log.Append(ctx, []byte("stored"))
		require.ErrorIs(w, err, context.DeadlineExceeded)
		require.ErrorIs(w, err, client.ErrOutcomeUnknown)

		queued := w.postAll(log, []string{"too"})[0]
		settle()
		_ = w.bob.Close()
		err = queued.Wait(w.Context())
		require.ErrorIs(w, err, client.ErrClosed)
		require.ErrorIs(w, err, client.ErrOutcomeUnknown)
		w.expect(w.ann.open(nil), Cursor{}, "first stored too")
	})
}

func TestAChangeThatTheRelayMayHaveStored(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log := w.bob.open(nil)
		err := w.bob.group().Remove(w.Context(), w.ann.key())
		require.Error(w, err)
		require.NotErrorIs(w, err, client.ErrOutcomeUnknown)

		w.store.misreports.Store(true)
		err = w.ann.group().Remove(w.Context(), w.bob.key())
		require.ErrorIs(w, err, client.ErrTemporary)
		require.ErrorIs(w, err, client.ErrOutcomeUnknown)
		w.store.misreports.Store(false)
		require.ErrorIs(w, log.Append(w.Context(), []byte("post")), client.ErrRemoved)

		w.ann.network.Set(relaytest.Faults{}, relaytest.Faults{BlackHole: true})
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		require.ErrorIs(w, w.ann.group().Add(ctx, w.bob.key()), client.ErrOutcomeUnknown)
	})
}

func TestAFailedEntryHasLeftTheStore(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log := w.bob.open(nil)
		w.write(log, "first")
		time.Sleep(time.Minute)
		w.store.misreports.Store(true)
		require.ErrorIs(w, log.Append(w.Context(), []byte("fails")), client.ErrTemporary)
		for item := range w.bob.state.Range(w.Context(), "client/appends/"+w.bob.key().String(), "") {
			require.Fail(w, "a crash would have the entry sent again", "%x", item.Key)
		}
	})
}

func TestWaitingInVainLeavesTheOutcomeUnknown(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		queued := w.postAll(w.deafened(), []string{"stored"})[0]
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		err := queued.Wait(ctx)
		require.ErrorIs(w, err, context.DeadlineExceeded)
		require.ErrorIs(w, err, client.ErrOutcomeUnknown)
	})
}

func TestAnEntryThatStaysInTheStoreIsNotWithdrawn(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log := w.bob.open(nil)
		w.bob.unplug()
		ctx, cancel := context.WithCancel(w.Context())
		time.AfterFunc(time.Second, func() {
			log.parts.Appends.Close() // as while the client closes
			cancel()
		})
		require.ErrorIs(w, log.Append(ctx, []byte("left behind")), client.ErrOutcomeUnknown)
	})
}
