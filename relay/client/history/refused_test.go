package history

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/client"
)

// Bob's next client learns that he may not write, but opens the log only after he has regained that right.
func TestAStoredEntryDoesNotOutlastTheRightToWrite(t *testing.T) {
	for name, c := range map[string]struct{ take, give func(*world) }{
		"dismissed": {
			take: func(w *world) { w.setWriters() },
			give: func(w *world) { w.setWriters(w.bob.key()) },
		},
		"removed": {
			take: func(w *world) { require.NoError(w, w.ann.group().Remove(w.Context(), w.bob.key())) },
			give: func(w *world) {
				require.NoError(w, w.ann.group().Add(w.Context(), w.bob.key()))
				w.setWriters(w.bob.key())
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, readOnly, func(w *world) {
				w.setWriters(w.bob.key())
				log := w.bob.open(nil)
				plugIn := w.bob.unplug()
				_, err := log.Post(w.Context(), []byte("refused"))
				require.NoError(w, err)
				_ = w.bob.Close() // it may report the entry
				c.take(w)
				plugIn()
				w.bob.connect()
				settle()
				require.False(w, w.bob.group().CanWrite())

				c.give(w)
				settle()
				w.write(w.bob.open(nil), "one")
				require.NoError(w, w.bob.Close())
				w.write(w.bob.connect().open(nil), "two")
				w.expect(w.ann.open(nil), Cursor{}, "one two")
			})
		})
	}
}

// undeletable is a Store that fails to delete entries of logs.
type undeletable struct{ inbox.State }

func (s undeletable) Delete(ctx context.Context, bucket, key string) error {
	if strings.HasPrefix(bucket, "client/appends/") {
		return errors.New("the disk has failed")
	}
	return s.State.Delete(ctx, bucket, key)
}

func TestARefusedEntryThatStaysInTheStore(t *testing.T) {
	inWorld(t, readOnly, func(w *world) {
		w.setWriters(w.bob.key())
		require.NoError(w, w.bob.Close())
		log := w.bob.connect(func(c *client.Config) { c.Store = undeletable{c.Store} }).open(nil)
		plugIn := w.bob.unplug()
		queued := w.postAll(log, []string{"refused"})[0]
		w.setWriters()
		plugIn()
		err := queued.Wait(w.Context())
		require.ErrorIs(w, err, client.ErrReadOnly)
		require.ErrorIs(w, err, client.ErrOutcomeUnknown)
		_ = w.bob.Close() // it may report the Store

		w.bob.connect()
		w.setWriters(w.bob.key())
		w.write(w.bob.open(nil), "one")
		w.expect(w.ann.open(nil), Cursor{}, "one")
	})
}
