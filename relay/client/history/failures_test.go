package history

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// forge sends a frame of a member's own making.
func (w *world) forge(log *Log, build func(*extension.View) *frame.Brep) {
	w.Helper()
	_, err := log.call(w.Context(), build)
	require.NoError(w, err)
}

// numbered returns the frame of an entry whose run is zero.
func numbered(log *Log, v *extension.View, number uint32, item string) *frame.Brep {
	body := appendField(make([]byte, entryHeadSize), []byte(item))
	(&entryHead{number: number, time: time.Now(), foundEmpty: true}).put(body)
	return seal(log.parts.Identity, v, frame.TypeAppend, logs.Header{Log: log.id}, body)
}

func TestLostConfirmation(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log, live := w.ann.open(nil), w.follow(w.bob.open(nil))
		require.NoError(w, log.Append(w.Context())) // the first entry needs replies before it is sent
		w.ann.network.Set(relaytest.Faults{}, relaytest.Faults{BlackHole: true})
		done := make(chan error, 2)
		for _, item := range []string{"1", "2"} {
			go func() { done <- log.Append(w.Context(), []byte(item)) }()
			synctest.Wait()
		}
		w.followed(live, "1 2")
		assert.Empty(w, done)
		w.ann.network.Cut()
		w.ann.network.Set(relaytest.Faults{}, relaytest.Faults{})
		require.NoError(w, <-done)
		require.NoError(w, <-done)
		w.write(log, "3")
		w.followed(live, "1 2 3")
		w.expect(log, Cursor{}, "1 2 3")
	})
}

func TestCrashDuringSnapshot(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log := w.ann.open(document)
		w.write(log, "1")
		first := w.expect(log, Cursor{}, "1").Cursor()
		require.NoError(w, log.Snapshot(w.Context(), first, []byte("1")))
		w.write(log, "2")
		second := w.expect(log, first, "2").Cursor()
		w.write(log, "3")
		w.store.keep.Store(true) // the relay gets no further than storing it
		_ = log.Snapshot(w.Context(), second, []byte("12"))
		w.restart(w.store)
		w.store.keep.Store(false)
		w.expect(log, Cursor{}, "SNAPSHOT 12 3")
	})
}

func TestRestoredRelay(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log := w.ann.open(nil)
		live := w.follow(w.bob.open(nil))
		w.write(log, "1")
		backup := w.store.backup(w.T)
		require.NoError(w, w.ann.group().Remove(w.Context(), w.member().key()))
		w.write(log, "2")
		w.followed(live, "1 2")

		w.restart(backup)
		w.followed(live, "1 2 GAP")
		w.write(log, "3")
		w.followed(live, "1 2 GAP 3")
		w.expect(log, Cursor{}, "1 GAP 3")

		w.ann.Close() // any member can give the roster back
		w.restart(newStore(w.T))
		w.write(w.bob.open(nil), "4")
		w.followed(live, "1 2 GAP 3 GAP 4")
	})
}

func TestLostCardKeys(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		w.write(w.ann.open(nil), "1")
		require.NoError(w, w.ann.group().Remove(w.Context(), w.member().key()))
		time.Sleep(time.Minute) // Ann would seal an unread key letter again
		w.bob.Close()
		w.bob.state = inbox.NewMemoryState(nil)
		w.ann.Close()
		w.expect(w.bob.connect().open(nil), Cursor{}, "1")
	})
}

func TestInvalidEntries(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(document), w.bob.open(document)
		w.write(anns, "1")
		w.forge(bobs, func(v *extension.View) *frame.Brep {
			return seal(w.bob.identity, v, frame.TypeAppend, logs.Header{Log: bobs.id}, []byte("short"))
		})
		w.forge(bobs, func(v *extension.View) *frame.Brep { // with the wrong key
			return numbered(bobs, &extension.View{Current: roster.EpochKey{Epoch: v.Current.Epoch}}, 1, "unreadable")
		})
		w.write(anns, "2")
		cursor := w.expect(anns, Cursor{}, "1 2").Cursor()
		require.Len(w, w.ann.dropped, 2)
		assert.ErrorIs(w, <-w.ann.dropped, errMalformed)
		assert.ErrorIs(w, <-w.ann.dropped, errKey)

		w.forge(bobs, func(v *extension.View) *frame.Brep {
			return seal(w.bob.identity, v, frame.TypeSnapshot, logs.Header{Log: bobs.id, Anchor: cursor.anchor}, []byte("short"))
		})
		w.write(anns, "3")
		w.expect(anns, Cursor{}, "GAP 3")
		assert.Len(w, w.ann.dropped, 1)
	})
}

func TestUnknownEpoch(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		cat, log := w.member(), w.ann.open(nil)
		w.bob.Close()
		w.bob.connect(func(c *client.Config) { c.Secondary = true }) // so that no letter tells him
		live := w.follow(w.bob.open(nil))
		require.NoError(w, w.ann.group().Remove(w.Context(), cat.key()))
		w.write(log, "new")
		w.followed(live, "new")
		assert.Empty(w, w.bob.dropped)
	})
}

func TestHostileRelay(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log := w.ann.open(nil)
		var frames []*frame.Brep
		for i, item := range []string{"1", "2", "3"} {
			w.forge(log, func(v *extension.View) *frame.Brep {
				frames = append(frames, numbered(log, v, uint32(i+1), item))
				return frames[i]
			})
		}
		w.forge(log, func(v *extension.View) *frame.Brep { return numbered(log, v, 2, "replayed") })
		w.expect(log, Cursor{}, "1 2 3")

		for _, withhold := range []bool{true, false} {
			tamper := func(e *inbox.Entry) *inbox.Entry {
				at := bytes.Index(e.Data, frames[1].Signature[:])
				if at >= 0 && withhold {
					return nil
				} else if at >= 0 {
					e.Data = bytes.Clone(e.Data)
					e.Data[at] ^= 1
				}
				return e
			}
			w.store.tamper.Store(&tamper)
			w.restart(w.store)
			w.expect(log, Cursor{}, "1 GAP 3")
		}
		require.Len(w, w.ann.dropped, 1)
		assert.ErrorIs(w, <-w.ann.dropped, errSignature)
	})
}

func TestRelayColludesWithRemovedMember(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		var late, placeholder *frame.Brep
		w.forge(bobs, func(v *extension.View) *frame.Brep {
			late = numbered(bobs, v, 2, "late")
			return numbered(bobs, v, 1, "early")
		})
		require.NoError(w, w.ann.group().Remove(w.Context(), w.bob.key()))
		w.forge(anns, func(v *extension.View) *frame.Brep {
			placeholder = numbered(anns, v, 1, "none")
			return placeholder
		})
		tamper := func(e *inbox.Entry) *inbox.Entry {
			if bytes.Contains(e.Data, placeholder.Signature[:]) {
				e.ID, e.Data = late.ID, late.Append(nil)
			}
			return e
		}
		w.store.tamper.Store(&tamper)
		w.restart(w.store)
		w.expect(anns, Cursor{}, "FORMER early FORMER late")
	})
}

func TestWrongRelay(t *testing.T) {
	for want, change := range map[string]func(*world){
		"logs are turned off": func(w *world) { w.dialect.Logs = false },
		"another key":         func(w *world) { w.dialect.Identity = testenv.Identity(w) },
	} {
		inWorld(t, nil, func(w *world) {
			log := w.ann.open(nil)
			w.stop()
			queued := make(chan error, 1)
			go func() { queued <- log.Append(w.Context(), []byte("queued")) }()
			change(w)
			w.start()
			assert.ErrorContains(w, <-queued, want)
			_, err := Open(w.Context(), w.ann.group(), "notes", nil)
			assert.ErrorContains(w, err, want)
		})
	}
}

func TestMove(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs, cy := w.ann.open(nil), w.bob.open(nil), w.member()
		require.NoError(w, w.ann.group().SetAdmins(w.Context(), w.bob.key()))
		w.write(anns, "1")
		cursor := w.expect(bobs, Cursor{}, "1").Cursor()
		cy.Close()
		w.dialect.Identity = testenv.Identity(w)
		w.restart(newStore(w.T))
		require.ErrorIs(w, bobs.Append(w.Context(), nil), client.ErrGroupElsewhere)
		require.ErrorIs(w, w.bob.group().Move(w.Context()), client.ErrNotOwner)

		require.NoError(w, w.ann.group().Move(w.Context()))
		require.NoError(w, w.ann.group().Move(w.Context()))
		w.write(bobs, "2")
		w.expect(anns, cursor, "GAP 2")
		w.pass(20*day, w.ann, w.bob) // the owner's letters expire
		w.expect(cy.connect().open(nil), cursor, "GAP 2")

		w.dialect.Identity = testenv.Identity(w) // a store that is kept keeps its logs
		w.restart(w.store)
		require.NoError(w, w.ann.connect().group().Move(w.Context()))
		w.expect(cy.open(nil), cursor, "GAP 2")
		assert.ErrorContains(w, w.bob.connect().group().Remove(w.Context(), w.ann.key()), "owner of a group cannot be removed")
	})
}

func TestOpenOffline(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		w.ann.open(document)
		w.stop()
		synctest.Wait()
		log, done := w.ann.open(nil), make(chan error, 1)
		go func() { done <- log.Append(w.Context(), []byte("1")) }()
		synctest.Wait()
		w.ann.Close()
		require.ErrorIs(w, <-done, client.ErrClosed)

		w.dialect.Logs = false // the entry has to outlast this
		c, err := client.New(w.Context(), w.ann.config(func(c *client.Config) { c.StartOffline = true }))
		require.NoError(w, err)
		w.ann.Client = c
		log = w.ann.open(nil)
		w.start()
		require.ErrorIs(w, log.Append(w.Context(), nil), ErrUnsupported)
		w.ann.Close()

		w.dialect.Logs = true
		w.restart(w.store)
		live := w.follow(w.bob.open(nil))
		log = w.ann.connect().open(nil)
		w.followed(live, "1")
		w.expect(log, Cursor{}, "1")
		require.NoError(w, log.Erase(w.Context()))
		w.followed(live, "1 GAP")
		w.write(log, "2")
		w.followed(live, "1 GAP 2")
	})
}
