package history

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// secret is a word so long that no other stored frame has its size.
var secret = string(bytes.Repeat([]byte("s"), 20_000))

func (w *world) secretsStored() (n int) {
	for e := range w.store.all(w.T) {
		if len(e.Data) > len(secret) {
			n++
		}
	}
	return n
}

// postUnconfirmed has the relay store an entry, whose writer hears nothing until resume is called.
func (w *world) postUnconfirmed(p *person, log *Log, word string) (_ *Pending, resume func()) {
	require.NoError(w, log.Append(w.Context())) // the first entry needs replies before it is sent
	p.network.Set(relaytest.Faults{}, relaytest.Faults{BlackHole: true})
	pending, err := log.Post(w.Context(), []byte(word))
	require.NoError(w, err)
	synctest.Wait()
	resume = p.unplug()
	p.network.Set(relaytest.Faults{}, relaytest.Faults{})
	return pending, resume
}

// forged returns the first entry of a new run, with a trailer and without items.
func forged(log *Log, v *extension.View, t trailer) *frame.Brep {
	head, body := entryHead{number: 1}, make([]byte, entryHeadSize)
	rand.Read(head.run[:])
	head.put(body)
	return sealInto(newFrame(frame.TypeAppend, nil), log.parts.Identity, v, logs.Header{Log: log.id}, body, t)
}

func TestDelete(t *testing.T) {
	testenv.Medium(t)
	for _, by := range []string{"author", "owner", "admin"} {
		t.Run(by, func(t *testing.T) {
			inWorld(t, nil, func(w *world) {
				ctx, cat := w.Context(), w.member()
				anns, bobs, cats := w.ann.open(nil), w.bob.open(nil), cat.open(nil)
				require.NoError(w, w.ann.group().SetAdmins(ctx, cat.key()))
				live, id := w.follow(anns), w.post(bobs, secret)
				w.write(bobs, "kept")
				had := w.expect(anns, Cursor{}, secret+" kept").Cursor()
				w.followed(live, secret+" kept") // a reader that is still behind would never get the entry

				deleter := map[string]*Log{"author": bobs, "owner": anns, "admin": cats}[by]
				require.NoError(w, deleter.Delete(ctx, id, id))
				assert.Zero(w, w.secretsStored())
				w.followed(live, secret+" kept DELETED")
				notice := w.expect(anns, had, "DELETED")
				assert.Equal(w, id, notice.Deleted)
				assert.Equal(w, deleter.parts.Identity.Public(), notice.From)

				require.NoError(w, w.ann.group().SetAdmins(ctx)) // what an admin has done stays valid
				newcomer := w.member()
				w.expect(newcomer.open(nil), Cursor{}, "kept DELETED")
				assert.Equal(w, []string{"kept"}, w.pages(newcomer.open(nil), 5))
				assert.Empty(w, newcomer.dropped)
			})
		})
	}
}

func TestResendDoesNotUndoADeletion(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns := w.ann.open(nil)
		p, resume := w.postUnconfirmed(w.bob, w.bob.open(nil), secret)
		w.bob.Close()
		require.NoError(w, anns.Delete(w.Context(), p.ID))
		resume()
		w.write(w.bob.connect().open(nil), "back")
		assert.Zero(w, w.secretsStored())
		w.expect(anns, Cursor{}, "DELETED back")
	})
}

func TestDeletionSurvivesARestart(t *testing.T) {
	for _, stored := range []bool{false, true} {
		inWorld(t, nil, func(w *world) {
			anns, bobs := w.ann.open(nil), w.bob.open(nil)
			w.write(anns, "1")
			d := &deletion{}
			d.id, _ = parseEntryID(bobs.id, w.post(bobs, secret))
			require.NoError(w, bobs.search(w.Context(), []*deletion{d}))
			w.bob.network.Set(relaytest.Faults{BlackHole: !stored}, relaytest.Faults{BlackHole: true})
			go bobs.announce(w.Context(), []*deletion{d})
			synctest.Wait()
			_, err := bobs.Post(w.Context(), []byte("2"))
			require.NoError(w, err)
			synctest.Wait()
			plugIn := w.bob.unplug()
			w.bob.Close()
			w.bob.network.Set(relaytest.Faults{}, relaytest.Faults{})
			plugIn()

			w.post(w.bob.connect().open(nil), "3")
			assert.Zero(w, w.secretsStored())
			w.expect(anns, Cursor{}, "1 DELETED 2 3")
			assert.Equal(w, []string{"3", "2", "1"}, w.pages(anns, 1))
		})
	}
}

func TestDeleteFindsAllCopiesOfAReleasedWriter(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		for range 2 {
			w.forge(bobs, func(v *extension.View) *frame.Brep { return numbered(bobs, v, 1, secret) })
			for range 2 * searchMargin {
				require.NoError(w, anns.Append(w.Context()))
			}
		}
		id := w.expect(anns, Cursor{}, secret)
		p, err := anns.UpTo(w.Context(), id.Cursor(), 1)
		require.NoError(w, err)
		require.Equal(w, 2, w.secretsStored())
		require.NoError(w, bobs.Delete(w.Context(), p.Entries[0].ID))
		assert.Zero(w, w.secretsStored())
	})
}

func TestDeleteWhatIsUnsentOrTrimmed(t *testing.T) {
	inWorld(t, holding(3), func(w *world) {
		ctx, anns, bobs := w.Context(), w.ann.open(nil), w.bob.open(nil)
		live, plugIn := w.follow(anns), w.bob.unplug()
		p, err := bobs.Post(ctx, []byte(secret))
		require.NoError(w, err)
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		require.ErrorIs(w, p.Wait(short), context.DeadlineExceeded)
		require.NoError(w, bobs.Delete(ctx, p.ID))
		require.ErrorIs(w, p.Wait(ctx), context.Canceled)
		plugIn()

		id := w.post(bobs, "1")
		for _, word := range []string{"2", "3", "4"} {
			w.post(bobs, word)
		}
		require.NoError(w, anns.Delete(ctx, id))
		w.followed(live, "1 2 3 4 DELETED")

		id = w.post(bobs, "5")
		w.followed(live, "1 2 3 4 DELETED 5")
		require.NoError(w, anns.Erase(ctx))
		require.NoError(w, bobs.Delete(ctx, id))
		w.followed(live, "1 2 3 4 DELETED 5 GAP DELETED")
	})
}

func TestDeleteAndTheEndNeedNoOtherEntries(t *testing.T) {
	inWatchedWorld(t, func(w *watchedWorld) {
		ctx, anns, bobs := w.Context(), w.ann.open(nil), w.bob.open(nil)
		own, others := w.post(bobs, "own"), w.post(anns, "other's")
		w.post(anns, secret)
		require.NoError(w, w.ann.group().SetAdmins(ctx, w.bob.key()))
		synctest.Wait()
		before := w.bob.downloaded.Load()
		end, err := bobs.Latest(ctx, 0)
		require.NoError(w, err)
		require.NoError(w, bobs.Delete(ctx, own, others))
		assert.Less(w, w.bob.downloaded.Load()-before, int64(3000))
		w.expect(bobs, end.Cursor(), "DELETED DELETED")

		cat := w.member()
		spam := w.post(cat.open(nil), "spam")
		require.NoError(w, w.ann.group().Remove(ctx, cat.key()))
		w.post(anns, secret)
		before = w.bob.downloaded.Load()
		require.NoError(w, bobs.Delete(ctx, spam, own))
		assert.Less(w, w.bob.downloaded.Load()-before, int64(len(secret)))
		assert.Empty(w, w.bob.dropped)
	})
}

func TestNewAdminDeletesAtOnce(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		id := w.post(w.ann.open(nil), "1")
		w.bob.Close()
		bobs := w.bob.connect(func(c *client.Config) { c.Secondary = true }).open(nil) // so that no letter tells him
		require.NoError(w, w.ann.group().SetAdmins(w.Context(), w.bob.key()))
		require.NoError(w, bobs.Delete(w.Context(), id))
	})
}

func TestBadDeletions(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ctx, anns, bobs := w.Context(), w.ann.open(nil), w.bob.open(nil)
		id := w.post(anns, "1")
		var refused *client.RefusedError
		require.ErrorAs(w, bobs.Delete(ctx, id), &refused)
		assert.Equal(w, frame.CodeDenied, refused.Code)
		for _, bad := range []string{"", "?", id[1:], "B" + id[1:]} {
			assert.ErrorIs(w, anns.Delete(ctx, id, bad), errID)
		}
		other, err := Open(ctx, w.ann.group(), "other", nil)
		require.NoError(w, err)
		assert.ErrorIs(w, other.Delete(ctx, id), errOtherID)
		assert.ErrorIs(w, w.ann.open(document).Delete(ctx, id), errNotFeed)
		unknown, _ := parseEntryID(anns.id, id)
		unknown[idRunAt-1]++
		assert.ErrorIs(w, anns.Delete(ctx, id, unknown.String()), ErrNotFound)
		assert.ErrorIs(w, anns.Delete(ctx, w.copySecret(bobs, 0).String()), ErrNotFound, "of an unknown run")

		w.plain = true
		w.restart(w.store)
		err = anns.Delete(ctx, id)
		assert.ErrorIs(w, err, errors.ErrUnsupported)
		assert.ErrorContains(w, err, "inbox.Rewriter")
		w.expect(bobs, Cursor{}, "1")
	})
}

func TestForgedDeletions(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ctx, cat := w.Context(), w.member()
		anns, bobs, cats := w.ann.open(nil), w.bob.open(nil), cat.open(nil)
		id, _ := parseEntryID(anns.id, w.post(anns, "1"))
		require.NoError(w, w.ann.group().SetAdmins(ctx, cat.key()))
		var admins []byte
		w.forge(anns, func(v *extension.View) *frame.Brep {
			admins = v.Admins.Encode()
			return forged(anns, v, trailer{})
		})
		require.NoError(w, w.ann.group().SetAdmins(ctx))
		for _, log := range []*Log{bobs, cats} { // a member, and a former admin
			w.forge(log, func(v *extension.View) *frame.Brep {
				f := forged(log, v, trailer{fieldDeletes: id[:], fieldAdmins: admins})
				f.Flags = logs.FlagDeletion | logs.FlagAdmin
				return f
			})
		}
		w.expect(anns, Cursor{}, "1")
		require.Len(w, w.ann.dropped, 2)
		assert.ErrorIs(w, <-w.ann.dropped, errDeletion)

		for _, list := range []roster.Admins{ // of another owner, and of another group
			roster.SignAdmins(w.bob.identity, w.id, 1, nil),
			roster.SignAdmins(w.ann.identity, crypto.GroupID{1}, 1, []crypto.PublicKey{w.bob.key()}),
		} {
			w.forge(bobs, func(v *extension.View) *frame.Brep {
				return forged(bobs, v, trailer{fieldDeletes: id[:], fieldAdmins: list.Encode()})
			})
		}
		vouch := func(e *inbox.Entry) *inbox.Entry { // the relay helps the member
			if f, _ := frame.DecodeBrep(e.Data); f.Type == frame.TypeAppend && f.Sender == w.bob.key() {
				f.Flags = logs.FlagDeletion | logs.FlagAdmin
				e.Flags, e.Data = f.Flags, f.Append(nil)
			}
			return e
		}
		w.store.tamper.Store(&vouch)
		w.restart(w.store)
		w.expect(anns, Cursor{}, "1")
	})
}

// copySecret has Bob store the same entry n times, and returns its ID.
func (w *world) copySecret(bobs *Log, n int) entryID {
	for range n {
		w.forge(bobs, func(v *extension.View) *frame.Brep { return numbered(bobs, v, 1, secret) })
	}
	return newEntryID(bobs.id, [8]byte{}, counter{nameRun(w.bob.key(), [8]byte{}), 1})
}

func TestDeleteManyCopies(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns := w.ann.open(nil)
		id := w.copySecret(w.bob.open(nil), logs.MaxReplacements+1)
		require.NoError(w, anns.Delete(w.Context(), id.String()))
		assert.Zero(w, w.secretsStored())
	})
}

func TestDeletingAgainFindsHiddenCopies(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		id := w.copySecret(bobs, 1)
		for range searchMargin {
			require.NoError(w, bobs.Append(w.Context()))
		}
		time.Sleep(time.Second)
		w.copySecret(bobs, 1)
		require.NoError(w, anns.Delete(w.Context(), id.String()))
		w.write(anns, "1")
		assert.Equal(w, []string{"1", ""}, w.pages(anns, 1))
		require.NoError(w, anns.Delete(w.Context(), id.String()))
		assert.Zero(w, w.secretsStored())
	})
}

func TestNoticeBeforeItsEntryDoesNotCount(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		live, id := w.follow(anns), w.copySecret(bobs, 0)
		w.forge(bobs, func(v *extension.View) *frame.Brep { return forged(bobs, v, trailer{fieldDeletes: id[:]}) })
		w.copySecret(bobs, 1)
		w.followed(live, "DELETED "+secret)

		var err error
		d := &deletion{id: id} // replaces the entry, but announces another
		d.id[idRunAt-1]++
		for r := range bobs.backward(w.Context(), &walk{limits: defaultLimits}, endOfLog, 1, &err) {
			d.add(r)
			break
		}
		require.NoError(w, bobs.announce(w.Context(), []*deletion{d}))
		require.NoError(w, anns.Delete(w.Context(), id.String()))
		w.followed(live, "DELETED "+secret+" DELETED DELETED")
	})
}

func TestEntryThatIsStillToComeIsNotTakenForTrimmed(t *testing.T) {
	inWorld(t, holding(2), func(w *world) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		w.write(bobs, "1 2 3")
		w.bob.unplug()
		p, err := bobs.Post(w.Context(), []byte(secret))
		require.NoError(w, err)
		assert.ErrorIs(w, anns.Delete(w.Context(), p.ID), ErrNotFound)
	})
}

func TestNoticeCannotHaveItems(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		w.write(anns, "1")
		w.forge(bobs, func(v *extension.View) *frame.Brep {
			f := numbered(bobs, v, 1, "undeletable")
			return &frame.Brep{Type: frame.TypeDelete, ID: f.ID, Sender: f.Sender, Payload: (&logs.Delete{Notice: f.Append(nil)}).Append(nil)}
		})
		w.expect(anns, Cursor{}, "1")
	})
}
