package history

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

func TestFeed(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		bobs, anns := w.bob.open(nil), w.ann.open(nil) // a member may be first
		live := w.follow(bobs)
		w.expect(bobs, Cursor{}, "")
		require.NoError(w, anns.Append(w.Context(), []byte("confidential"), []byte("second")))
		w.write(bobs, "answer")
		w.followed(live, "confidential second answer")
		last := w.expect(anns, Cursor{}, "confidential second answer")
		assert.Equal(w, w.bob.key(), last.From)
		assert.WithinDuration(w, time.Now(), last.Time, 2*time.Second)

		saved, err := json.Marshal(last.Cursor())
		require.NoError(w, err)
		w.bob.Close()
		w.write(anns, "missed")
		var cursor Cursor
		require.NoError(w, json.Unmarshal(saved, &cursor))
		w.expect(w.bob.connect().open(nil), cursor, "missed")

		w.expect(w.member().open(nil), Cursor{}, "confidential second answer missed")
		w.expect(w.ann.open(document), Cursor{}, "")
		for e := range w.store.all(w.T) {
			assert.NotContains(w, string(e.Data), "confidential")
			assert.NotContains(w, string(e.Data), "notes")
		}

		require.ErrorIs(w, w.bob.open(nil).Erase(w.Context()), client.ErrNotOwner)
		require.NoError(w, anns.Erase(w.Context()))
		w.expect(anns, cursor, "GAP")
	})
}

func TestErasingADocumentErasesItsParts(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log, feed := w.ann.open(document), w.ann.open(nil)
		w.write(feed, "kept")
		stored := func() (n int) {
			for range w.store.all(w.T) {
				n++
			}
			return n
		}
		synctest.Wait() // until the relay has deleted the invitation that Bob has read
		before := stored()
		w.write(log, "text")
		for i := range byte(2) {
			part := &Log{id: log.id, group: log.group, parts: log.parts}
			sum := sha256.Sum256(slices.Concat([]byte("sotto log v1\x00"), log.id[:17], []byte("notes"), []byte{0xff, i}))
			copy(part.id[17:], sum[:])
			part.writer = newWriter(part)
			w.write(part, "part")
		}
		require.Equal(w, before+3, stored())
		for range 2 { // the second time, none of them exists
			require.NoError(w, log.Erase(w.Context()))
			require.Equal(w, before, stored())
		}
		w.expect(feed, Cursor{}, "kept")
	})
}

func TestMoreThanOneWindowAndCredit(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log, count := w.ann.open(nil), windowEntries+50
		var writers sync.WaitGroup
		for i := range count {
			writers.Go(func() { assert.NoError(w, log.Append(w.Context(), fmt.Appendf(nil, "%8192d", i))) })
		}
		writers.Wait()
		seen := map[string]int{}
		for e, err := range w.bob.open(nil).Read(w.Context(), Cursor{}) {
			require.NoError(w, err)
			require.False(w, e.Gap)
			for _, item := range e.Items {
				seen[string(item)]++
				require.Equal(w, 1, seen[string(item)])
			}
			if e.CaughtUp {
				break
			}
		}
		assert.Len(w, seen, count)
	})
}

func TestReturnAfterTwentyDays(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		cat, dan, log := w.member(), w.member(), w.ann.open(nil)
		w.write(log, "before")
		cursor := w.expect(w.bob.open(nil), Cursor{}, "before").Cursor()
		w.bob.Close()
		for _, p := range []*person{cat, dan} {
			w.write(p.open(nil), "bye")
			require.NoError(w, w.ann.group().Remove(w.Context(), p.key()))
			w.write(log, "after")
		}
		w.pass(20*day, w.ann, cat, dan)

		log = w.bob.connect().open(nil)
		w.write(log, "back")
		w.expect(log, cursor, "FORMER bye after FORMER bye after back")
		assert.Len(w, w.bob.group().Members(), 1)
	})
}

// withCrowd adds so many absent members that the others do not fetch whole key blocks.
func (w *world) withCrowd() {
	for range 10 {
		require.NoError(w, w.ann.group().Add(w.Context(), testenv.Identity(w).Public()))
	}
	time.Sleep(time.Second)
}

func TestReaderOfLargeGroup(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns := w.ann.open(nil)
		w.withCrowd()
		live := w.follow(w.bob.open(nil))
		plugIn := w.ann.unplug()
		w.stop()
		w.store = newStore(w.T)
		w.start()
		time.Sleep(3 * time.Second) // Bob is back first, and cannot restore the roster
		plugIn()
		w.write(anns, "1")
		w.followed(live, "1")

		require.NoError(w, w.ann.group().Remove(w.Context(), w.bob.key()))
		time.Sleep(time.Second)
		_, err := live.result()
		assert.ErrorIs(w, err, client.ErrRemoved)
	})
}

func TestLeaveEndsRead(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		w.ann.open(nil)
		live := w.follow(w.bob.open(nil))
		w.ann.Close() // so that the relay's roster stays
		time.Sleep(time.Second)
		require.NoError(w, w.bob.group().Leave(w.Context()))
		_, err := live.result()
		assert.ErrorIs(w, err, client.ErrRemoved)
	})
}

func TestOpenWaitsUntilItsDeadline(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		w.ann.open(nil)
		cy := w.person()
		ctx, cancel := context.WithTimeout(w.Context(), time.Hour)
		defer cancel()
		time.AfterFunc(time.Minute, func() { assert.NoError(w, w.ann.group().Add(ctx, cy.key())) })
		_, err := Open(ctx, cy.group(), "notes", nil)
		require.NoError(w, err)
		time.Sleep(time.Second)
	})
}

func TestFirstOpenAfterAnIgnoredInvitation(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		cy := w.person()
		cy.Close()
		cy.connect(func(c *client.Config) { c.AcceptGroup = nil })
		require.NoError(w, w.ann.group().Add(w.Context(), cy.key()))
		synctest.Wait()
		require.Empty(w, cy.Groups())
		w.write(cy.open(nil), "1")
		w.expect(w.ann.open(nil), Cursor{}, "1")
	})
}

func TestRemovedMember(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		live := w.follow(bobs)
		w.write(bobs, "old")
		w.followed(live, "old")
		require.NoError(w, w.ann.group().Remove(w.Context(), w.bob.key()))
		w.write(anns, "new")

		got, err := live.result()
		assert.Equal(w, "old", got)
		assert.ErrorIs(w, err, client.ErrRemoved)
		assert.ErrorIs(w, bobs.Append(w.Context(), []byte("late")), client.ErrRemoved)
		_, err = Open(w.Context(), w.bob.group(), "notes", nil)
		assert.ErrorIs(w, err, client.ErrNoGroupKey)
		w.expect(anns, Cursor{}, "FORMER old new")
	})
}

func TestJoinAfterTheInvitationHasExpired(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		w.write(w.ann.open(nil), "1")
		cy := w.person()
		cy.Close()
		require.NoError(w, w.ann.group().Add(w.Context(), cy.key()))
		w.pass(20*day, w.ann, w.bob)
		w.expect(cy.connect().open(nil), Cursor{}, "1")
	})
}

func TestFullFeed(t *testing.T) {
	inWorld(t, holding(3), func(w *world) {
		log := w.ann.open(nil)
		w.write(log, "1")
		cursor := w.expect(log, Cursor{}, "1").Cursor()
		for _, word := range []string{"2", "3", "4"} {
			w.write(w.bob.reopen(), word) // each is the first of its run
		}
		w.expect(log, cursor, "GAP 2 3 4")
		w.expect(log, Cursor{}, "GAP 2 3 4")
	})
}

func TestFullDocument(t *testing.T) {
	inWorld(t, holding(4), func(w *world) {
		log := w.ann.open(document)
		w.write(log, "1")
		early := w.expect(log, Cursor{}, "1").Cursor()
		w.write(log, "2 3 4")
		require.ErrorIs(w, log.Append(w.Context(), []byte("refused")), ErrFull)
		time.Sleep(time.Minute)
		last := w.expect(log, Cursor{}, "1 2 3 4")
		assert.True(w, last.SnapshotWanted)
		require.NoError(w, log.Snapshot(w.Context(), last.Cursor(), []byte("1234")))
		w.write(log, "5")

		w.expect(log, last.Cursor(), "5")
		w.expect(log, early, "SNAPSHOT 1234 5")
		w.expect(w.member().open(document), Cursor{}, "SNAPSHOT 1234 5")
		var refused *client.RefusedError
		require.ErrorAs(w, log.Snapshot(w.Context(), early, []byte("1")), &refused)
		assert.Equal(w, frame.CodeNotFound, refused.Code)
	})
}

func TestDocumentLastsWhileItIsOpened(t *testing.T) {
	testenv.Medium(t)
	inWorld(t, nil, func(w *world) {
		anns := w.ann.open(document)
		w.forge(anns, func(v *extension.View) *frame.Brep { // by a writer whose clock is a year ahead
			body := appendField(make([]byte, entryHeadSize), []byte("text"))
			(&entryHead{number: 1, time: time.Now().Add(365 * day), foundEmpty: true}).put(body)
			return seal(w.ann.identity, v, frame.TypeAppend, logs.Header{Log: anns.id}, body)
		})
		want := "text"
		for range 6 {
			w.pass(44*day, w.ann, w.bob)
			log := w.bob.connect().open(document)
			if last := w.expect(log, Cursor{}, want); last.SnapshotWanted {
				require.NoError(w, log.Snapshot(w.Context(), last.Cursor(), []byte("text")))
				want = "SNAPSHOT text"
			}
		}
		assert.Equal(w, "SNAPSHOT text", want)
	})
}

func TestCancelledAppendLeavesNoGap(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log := w.ann.open(nil)
		w.write(log, "1")
		w.stop()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		require.ErrorIs(w, log.Append(ctx, []byte("given-up")), context.DeadlineExceeded)
		w.start()
		w.write(log, "2")
		w.expect(log, Cursor{}, "1 2")
	})
}

func TestQueuedAppendsSurviveARestart(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log, live := w.ann.open(nil), w.follow(w.bob.open(nil))
		done := make(chan error, 3)
		queue := func(item string) {
			go func() { done <- log.Append(w.Context(), []byte(item)) }()
			synctest.Wait()
		}
		w.write(log, "confirmed")
		w.ann.network.Set(relaytest.Faults{}, relaytest.Faults{BlackHole: true})
		queue("unconfirmed")
		w.followed(live, "confirmed unconfirmed")
		w.stop()
		w.ann.network.Cut()
		synctest.Wait()
		queue("offline")
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		require.ErrorIs(w, log.Append(ctx, []byte("withdrawn")), context.DeadlineExceeded)
		queue("last")
		w.ann.Close()
		for range cap(done) {
			require.ErrorIs(w, <-done, client.ErrClosed)
		}
		require.ErrorIs(w, log.Append(w.Context(), []byte("after-close")), client.ErrClosed)
		records := func() (n int) {
			for item, err := range w.ann.state.Range(w.Context(), store.AppendsBucket+w.ann.key().String(), "") {
				require.NoError(w, err)
				assert.NotContains(w, string(item.Value), "offline")
				n++
			}
			return n
		}
		assert.Equal(w, 4, records())

		w.ann.network.Set(relaytest.Faults{}, relaytest.Faults{})
		w.start()
		log = w.ann.connect().open(nil)
		w.expect(log, Cursor{}, "confirmed unconfirmed offline last")
		w.write(log, "new")
		w.expect(w.ann.open(nil), Cursor{}, "confirmed unconfirmed offline last new")
		w.ann.Close()
		assert.Zero(w, records())
	})
}

func TestBadInput(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		ctx := w.Context()
		for _, name := range []string{"", "\xff", strings.Repeat("x", 256)} {
			_, err := Open(ctx, w.ann.group(), name, nil)
			assert.ErrorContains(w, err, "1 to 255 bytes")
		}
		feed, doc := w.ann.open(nil), w.ann.open(document)
		w.write(feed, "1")
		for _, size := range []int{maxBody - 100, maxBody + 1} { // the first is too large only when it is sealed
			assert.ErrorIs(w, feed.Append(ctx, make([]byte, size)), client.ErrTooLarge)
		}
		w.write(feed, "2")
		cursor := w.expect(feed, Cursor{}, "1 2").Cursor()

		assert.ErrorContains(w, feed.Snapshot(ctx, cursor, nil), "a feed has no snapshots")
		assert.ErrorContains(w, doc.Snapshot(ctx, Cursor{}, nil), "the cursor of an entry")
		assert.ErrorContains(w, doc.Snapshot(ctx, cursor, nil), "another log")
		_, err := w.followFrom(doc, cursor).result()
		assert.ErrorContains(w, err, "another log")

		text, _ := cursor.MarshalText()
		for _, damaged := range []string{"?", string(text[:len(text)-1]), "B" + string(text[1:])} {
			assert.ErrorIs(w, new(Cursor).UnmarshalText([]byte(damaged)), errCursor)
		}
		assert.NoError(w, new(Cursor).UnmarshalText([]byte("\uFEFF"+string(text)+" \r\n")))
	})
}

func FuzzDecoders(f *testing.F) {
	cursor := Cursor{anchor: logs.Anchor{Seq: 1}, progress: progress{older: []counter{{number: 2}}}.after(position{counter: counter{runName{1}, 1}}, true)}
	entry := appendField(make([]byte, entryHeadSize), []byte("item"))
	(&entryHead{number: 1}).put(entry)
	f.Add(cursor.encode())
	f.Add(cursor.encodeV1())
	f.Add(entry)
	f.Add(encodeSnapshot(time.Now(), cursor, []byte("state")))
	f.Add((&trailer{fieldPrevious: entry[:linkSize], fieldAdmins: {1}}).append(nil))
	f.Add([]byte(newEntryID(logs.ID{}, [8]byte{}, counter{}).String()))
	f.Fuzz(func(t *testing.T, b []byte) {
		_ = new(Cursor).UnmarshalText(b)
		_, _ = parseEntryID(logs.ID{}, string(b))
		_, _ = roster.ParseAdmins(b)
		fields := decodeTrailer(b)
		again := decodeTrailer(fields.append(nil))
		require.Equal(t, fields.append(nil), again.append(nil))
		if c, err := decodeCursorV1(b); err == nil {
			require.Equal(t, b, c.encodeV1())
		}
		summed := binary.BigEndian.AppendUint32(slices.Clone(b), crc32.ChecksumIEEE(b))
		if c, err := decodeCursor(summed); err == nil && b[0] == 2 {
			require.Equal(t, summed, c.encode())
			c.after(position{counter: counter{number: 1}}, len(b)%2 == 0).judge(stamp{})
		}
		if made, at, state, err := decodeSnapshot(b); err == nil {
			require.Equal(t, b, encodeSnapshot(made, at, state))
		}
		if _, items, err := decodeEntry(b); err == nil {
			var encoded []byte
			for _, item := range items {
				encoded = appendField(encoded, item)
			}
			require.True(t, bytes.Equal(b[entryHeadSize:], encoded))
		}
	})
}
