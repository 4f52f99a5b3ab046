package history

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// writeAsJobs appends entries that each have a run of their own, and more than a cursor remembers.
func (w *world) writeAsJobs(log *Log) {
	for i := range spareRuns + 4 {
		log.writer.forgetLast()
		w.write(log, strconv.Itoa(i))
		time.Sleep(11 * time.Second)
	}
}

// cursorsAtEnd returns the cursor of a reader that has read everything, and of one that has read nothing.
func (w *world) cursorsAtEnd(log *Log) (cursors []Cursor) {
	for _, n := range []int{100, 0} {
		page, err := log.Latest(w.Context(), n)
		require.NoError(w, err)
		cursors = append(cursors, page.Cursor())
	}
	time.Sleep(time.Second)
	return cursors
}

func TestCursorAfterARestore(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		w.writeAsJobs(bobs)
		backup := w.store.backup(w.T)
		w.writeAsJobs(anns)
		cursors := w.cursorsAtEnd(anns)
		w.restart(backup)
		bobs.writer.forgetLast()
		w.write(bobs, "new")
		for _, cursor := range cursors {
			w.expect(anns, cursor, "GAP new")
		}
	})
}

func TestCursorAfterAMoveAndBack(t *testing.T) {
	for posted, read := range map[string]string{"": "GAP", "away": "GAP away"} {
		inWorld(t, nil, func(w *world) {
			moveTo := func(relay *crypto.Identity, store *faultyStore) {
				w.dialect.Identity = relay
				w.restart(store)
				require.NoError(w, w.ann.group().Move(w.Context()))
			}
			anns := w.ann.open(nil)
			w.write(w.bob.open(nil), "first")
			w.writeAsJobs(anns)
			cursors := w.cursorsAtEnd(anns)
			home, homeStore := w.dialect.Identity, w.store

			moveTo(testenv.Identity(w), newStore(w.T))
			w.write(anns, posted)
			for i, cursor := range cursors {
				cursors[i] = w.expect(anns, cursor, read).Cursor()
			}
			moveTo(home, homeStore)
			w.write(anns, "back")
			for _, cursor := range cursors {
				w.expect(anns, cursor, "GAP back")
			}
		})
	}
}

func TestRereadWithWrongClocks(t *testing.T) {
	now := time.Now()
	by := func(author, run byte, offset time.Duration) position {
		return position{counter: counter{runName{run}, 1}, author: authorTag{author}, time: millis(now.Add(offset))}
	}
	for name, c := range map[string]struct {
		entry position
		isNew bool
	}{
		"a slow clock, earlier":      {by(3, 9, -2*time.Hour), false},
		"a slow clock, later":        {by(3, 9, -30*time.Minute), true},
		"between two that were read": {by(2, 9, -time.Second), true},
		"a corrected clock":          {by(1, 9, 0), true},
		"an unknown author, earlier": {by(4, 9, -2*time.Minute), false},
		"an unknown author, later":   {by(4, 9, 0), true},
	} {
		recent := []position{by(1, 1, day), by(2, 4, 0), by(3, 3, -time.Hour), by(2, 2, -time.Minute)}
		read := progress{partial: true, recent: recent}
		s := &sequencer{isFeed: true, cursor: Cursor{anchor: logs.Anchor{Seq: 10}, progress: read}}
		s.loseAnchor()
		e := s.take(&record{anchor: logs.Anchor{Seq: 5}, stamp: stamp{position: c.entry}, items: [][]byte{nil}})
		assert.Equal(t, c.isNew, e != nil, name)
		e = s.take(&record{anchor: logs.Anchor{Seq: 6}, stamp: stamp{position: by(5, 10, -day)}, items: [][]byte{nil}})
		assert.Equal(t, c.isNew, e != nil, "times do not count in a log that begins with a new entry")
	}
}

// An entry that was queued for long is its author's latest, although it is older than runs that the cursor has forgotten.
func TestRereadAfterALateEntry(t *testing.T) {
	now := time.Now()
	by := func(run byte, offset time.Duration) position {
		return position{counter: counter{runName{run}, 1}, time: millis(now.Add(offset))}
	}
	for name, c := range map[string]struct {
		forgotten, entry position
		isNew            bool
	}{
		"the last forgotten entry":   {by(2, -time.Hour), by(2, -time.Hour), false},
		"an earlier forgotten entry": {by(2, -time.Hour), by(3, -2*time.Hour), false},
		"a later entry":              {by(2, -time.Hour), by(3, -time.Minute), true},
		"the late writer's next":     {by(2, -time.Hour), position{counter: counter{runName{1}, 2}, time: millis(now.Add(-day))}, true},
		"a corrected clock":          {by(2, day), by(3, 0), true},
	} {
		for _, partial := range []bool{false, true} {
			late := by(1, -day)
			late.horizon = c.forgotten.time + 1
			read := progress{partial: partial, recent: []position{late}}
			s := &sequencer{isFeed: true, cursor: Cursor{anchor: logs.Anchor{Seq: 10}, progress: read}}
			s.loseAnchor()
			e := s.take(&record{anchor: logs.Anchor{Seq: 5}, stamp: stamp{position: c.entry}, items: [][]byte{nil}})
			assert.Equal(t, c.isNew, e != nil, "%s, partial=%v", name, partial)
		}
	}
}

func TestRereadReportsEachEntryThatItMayHaveSkipped(t *testing.T) {
	now := millis(time.Now())
	known := position{counter: counter{runName{1}, 1}, time: now}
	read := progress{partial: true, recent: []position{known}}
	s := &sequencer{isFeed: true, cursor: Cursor{anchor: logs.Anchor{Seq: 10}, progress: read}}
	s.loseAnchor()
	take := func(run byte, time uint64) *Entry {
		p := position{counter: counter{runName{run}, 1}, author: authorTag{run}, time: time}
		return s.take(&record{anchor: logs.Anchor{Seq: uint64(run)}, stamp: stamp{position: p}, items: [][]byte{nil}})
	}
	for _, run := range []byte{2, 4} {
		require.Nil(t, take(run, now-1))
		assert.True(t, s.finish(take(run+1, now+1)).Gap)
	}
}
