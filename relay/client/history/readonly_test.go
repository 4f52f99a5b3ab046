package history

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// readOnly makes Bob a reader.
func readOnly(w *world) { w.hasReaders = true }

func (w *world) setWriters(writers ...crypto.PublicKey) {
	w.Helper()
	require.NoError(w, w.ann.group().SetAdmins(w.Context(), writers...))
}

func TestAReaderSendsNoWrite(t *testing.T) {
	inWorld(t, readOnly, func(w *world) {
		id := w.post(w.ann.open(nil), "news")
		w.write(w.ann.open(document), "text")
		bob := w.bob.session(func(c *client.Config) {
			sent := func(f frame.Brep) {
				if f.Type == frame.TypeAppend || f.Type == frame.TypeSnapshot || f.Type == frame.TypeDelete {
					w.Errorf("the reader has sent a frame of type %v", f.Type)
				}
			}
			tap(c, sent, func(frame.Brep, int) bool { return true })
		})
		feed := bob.open(nil)
		notes := bob.open(document)
		require.True(w, bob.group().ReadOnly())
		require.False(w, bob.group().CanWrite())
		require.True(w, w.ann.group().CanWrite())

		for _, err := range []error{
			feed.Append(w.Context(), []byte("post")),
			feed.Delete(w.Context(), id),
			notes.Snapshot(w.Context(), w.expect(notes, Cursor{}, "text").Cursor(), nil),
		} {
			require.ErrorIs(w, err, client.ErrReadOnly)
			require.ErrorIs(w, err, client.ErrDenied)
		}
		w.expect(feed, Cursor{}, "news")
	})
}

func TestEveryMemberOfAnOrdinaryGroupCanWrite(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		require.False(w, w.bob.group().ReadOnly())
		require.True(w, w.bob.group().CanWrite())
		require.False(w, w.bob.Group(w.ann.key(), crypto.GroupID{1}).CanWrite())
		require.NoError(w, w.ann.group().Remove(w.Context(), w.bob.key()))
		settle()
		require.False(w, w.bob.group().CanWrite())
	})
}

func TestUnawareSessionIsPromotedAndDemoted(t *testing.T) {
	inWorld(t, readOnly, func(w *world) {
		anns := w.ann.open(nil)
		bob := w.bob.session(withoutNotices)
		log := bob.open(nil)
		settle()
		w.setWriters(bob.key())
		require.False(w, bob.group().CanWrite())
		id := w.post(log, "one")
		w.expect(anns, Cursor{}, "one")

		w.setWriters()
		_, changed := bob.group().Epoch()
		require.True(w, bob.group().CanWrite())
		err := log.Append(w.Context(), []byte("refused"))
		require.ErrorIs(w, err, client.ErrReadOnly)
		require.NotErrorIs(w, err, client.ErrOutcomeUnknown)
		require.False(w, bob.group().CanWrite())
		<-changed
		require.ErrorIs(w, log.Delete(w.Context(), id), client.ErrReadOnly)
		w.expect(anns, Cursor{}, "FORMER one")

		w.setWriters(bob.key())
		w.write(log, "two")
		w.expect(anns, Cursor{}, "one two")
	})
}

// The demotion meets entries that are stored, on their way and still queued. The shorter one is over before Bob hears of it.
func TestDemotionWhilePosting(t *testing.T) {
	for _, lasts := range []time.Duration{500 * time.Millisecond, 9 * time.Second} {
		t.Run(lasts.String(), func(t *testing.T) {
			inWorld(t, readOnly, func(w *world) {
				w.setWriters(w.bob.key())
				anns := w.ann.open(nil)
				log := w.bob.open(nil)
				w.write(log, "first")
				settle()
				w.bob.network.Set(relaytest.Faults{Delay: time.Second}, relaytest.Faults{Delay: time.Second})
				var posted []*Pending
				words := numbers(30)
				for i, word := range words {
					switch time.Duration(i) * 500 * time.Millisecond {
					case 2 * time.Second:
						w.setWriters()
					case 2*time.Second + lasts:
						w.setWriters(w.bob.key())
					}
					posted = append(posted, w.postAll(log, []string{word})...)
					time.Sleep(501 * time.Millisecond)
				}

				var stored []string
				for i, p := range posted {
					if err := p.Wait(w.Context()); err != nil {
						require.ErrorIs(w, err, client.ErrReadOnly)
					} else {
						stored = append(stored, words[i])
					}
				}
				require.Equal(w, lasts < time.Second, len(stored) == len(words), stored)
				require.Subset(w, stored, []string{"0", "29"})
				w.expect(anns, Cursor{}, "first "+strings.Join(stored, " "))
				require.Equal(w, "first "+strings.Join(stored, " "), w.paged(anns, 7))
			})
		})
	}
}

func TestADemotionOvertakesAConfirmation(t *testing.T) {
	inWorld(t, readOnly, func(w *world) {
		w.setWriters(w.bob.key())
		log := w.bob.open(nil)
		w.write(log, "first")
		settle()
		w.store.slow.Store(true)
		stored := w.postAll(log, []string{"stored"})[0]
		time.Sleep(time.Millisecond)
		w.store.slow.Store(false)
		w.setWriters()
		time.Sleep(time.Millisecond)
		require.False(w, w.bob.group().CanWrite())

		require.ErrorIs(w, log.Append(w.Context(), []byte("refused")), client.ErrReadOnly)
		require.NoError(w, stored.Wait(w.Context()))
	})
}

func TestAPostThatWasQueuedBeforeADemotionIsNotKept(t *testing.T) {
	inWorld(t, readOnly, func(w *world) {
		w.setWriters(w.bob.key())
		log := w.bob.open(nil)
		w.write(log, "one")
		plugIn := w.bob.unplug()
		w.postAll(log, []string{"queued", "too"})
		w.bob.Close()
		plugIn()
		w.setWriters()
		w.expect(w.bob.reopen(), Cursor{}, "FORMER one")

		w.setWriters(w.bob.key())
		w.write(w.bob.reopen(), "two")
		w.expect(w.ann.open(nil), Cursor{}, "one two")
	})
}

func TestANewcomerGetsTheEditsOfADemotedWriter(t *testing.T) {
	inWorld(t, readOnly, func(w *world) {
		w.setWriters(w.bob.key())
		log := w.bob.open(document)
		w.write(log, "one")
		require.NoError(w, log.Snapshot(w.Context(), w.expect(log, Cursor{}, "one").Cursor(), []byte("one")))
		w.write(log, "two")
		w.setWriters()
		w.expect(w.member().open(document), Cursor{}, "SNAPSHOT FORMER one FORMER two")
	})
}

func TestAWriterLeavesAndReturnsAsAReader(t *testing.T) {
	inWorld(t, readOnly, func(w *world) {
		w.setWriters(w.bob.key())
		w.write(w.bob.open(nil), "one")
		require.NoError(w, w.bob.group().Leave(w.Context()))
		require.False(w, w.bob.group().CanWrite())
		settle()
		require.Empty(w, w.ann.group().Members())

		require.NoError(w, w.ann.group().Add(w.Context(), w.bob.key()))
		settle()
		require.ErrorIs(w, w.bob.open(nil).Append(w.Context(), []byte("two")), client.ErrReadOnly)
	})
}

func TestRelayColludesWithReader(t *testing.T) {
	inWorld(t, readOnly, func(w *world) {
		anns := w.ann.open(nil)
		w.bob.open(nil)
		body := appendField(make([]byte, entryHeadSize), []byte("forged"))
		(&entryHead{number: 1, time: time.Now(), foundEmpty: true}).put(body)
		f := seal(w.bob.identity, anns.parts.Rosters.Stored(w.ann.key(), w.id), frame.TypeAppend, logs.Header{Log: anns.id}, body)
		entry := &inbox.Entry{
			To: relay.Address{Realm: relay.RealmLog, Name: string(anns.id[:])}, From: relay.KeyAddress(w.bob.key()),
			ID: f.ID, Data: f.Append(nil), Stored: time.Now(), Expires: time.Now().Add(day),
		}
		w.store.Put(w.Context(), entry, inbox.Quota{}, func(r inbox.Result) { require.NoError(w, r.Err) })

		w.expect(anns, Cursor{}, "FORMER forged")
		require.Equal(w, "FORMER forged", w.paged(anns, 5))
		require.Nil(w, anns.openPushed(f))
		w.setWriters(w.bob.key())
		require.NotNil(w, anns.openPushed(f), "only the author's role was wrong")
	})
}

func TestAReaderIgnoresARequestForASnapshot(t *testing.T) {
	asking := rewriting(func(f *frame.Brep) {
		reply, err := logs.DecodeReply(f.Payload)
		if f.Type == frame.TypeLogReply && err == nil {
			reply.Flags |= logs.SnapshotWanted
			f.Payload = reply.Append(nil)
		}
	})
	inWorld(t, readOnly, func(w *world) {
		w.write(w.ann.open(document), "text")
		require.True(w, w.expect(w.ann.session(asking).open(document), Cursor{}, "text").SnapshotWanted)
		require.False(w, w.expect(w.bob.session(asking).open(document), Cursor{}, "text").SnapshotWanted)
	})
}

func TestCreatingAReadOnlyGroupWaitsForTheRelay(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		plugIn := w.ann.unplug()
		ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
		defer cancel()
		_, err := w.ann.NewReadOnlyGroup(ctx)
		require.ErrorIs(w, err, context.DeadlineExceeded)
		require.ErrorContains(w, err, "needs a connection")
		require.Len(w, w.ann.Groups(), 1)

		time.AfterFunc(time.Minute, plugIn)
		_, err = w.ann.NewReadOnlyGroup(w.Context())
		require.NoError(w, err)
	})
}

func TestAMoveKeepsReadersAndWriters(t *testing.T) {
	inWorld(t, readOnly, func(w *world) {
		cat := w.member()
		w.setWriters(cat.key())
		atFormer := w.bob.session(withoutNotices).open(nil)
		r := w.relocate().announce()
		settle()
		r.requireMoved(atFormer.Append(w.Context(), []byte("post")))

		cat.goTo(r.to)
		w.bob.goTo(r.to)
		w.write(cat.open(nil), "news")
		require.ErrorIs(w, w.bob.open(nil).Append(w.Context(), []byte("post")), client.ErrReadOnly)
		w.expect(w.bob.open(nil), Cursor{}, "news")
	})
}

func TestAConfirmationIsLostBeforeADemotion(t *testing.T) {
	inWorld(t, readOnly, func(w *world) {
		w.setWriters(w.bob.key())
		log := w.bob.open(nil)
		w.write(log, "first")
		settle()
		w.bob.network.Set(relaytest.Faults{}, relaytest.Faults{BlackHole: true})
		stored := w.postAll(log, []string{"stored"})[0]
		time.Sleep(time.Second)
		w.setWriters()
		w.bob.network.Cut()
		w.bob.network.Set(relaytest.Faults{}, relaytest.Faults{})

		err := stored.Wait(w.Context())
		require.ErrorIs(w, err, client.ErrReadOnly)
		require.ErrorIs(w, err, client.ErrOutcomeUnknown)
	})
}
