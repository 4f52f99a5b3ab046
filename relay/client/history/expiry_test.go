package history

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

func (w *world) latestPage(log *Log) *Page {
	w.Helper()
	page, err := log.Latest(w.Context(), 10)
	require.NoError(w, err)
	return page
}

func TestReaderIsToldThatAllHasExpired(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log := w.ann.open(nil)
		assert.False(w, w.latestPage(log).Expired, "the group is new")
		assert.False(w, w.expect(log, Cursor{}, "").Expired)
		w.write(log, "old")
		w.pass(91*day, w.ann, w.bob)

		log = w.bob.connect().open(nil)
		page := w.latestPage(log)
		assert.Empty(w, page.Entries)
		assert.True(w, page.Expired)
		assert.True(w, w.expect(log, Cursor{}, "").Expired)
		assert.False(w, w.expect(w.bob.open(document), Cursor{}, "").Expired)

		w.write(log, "new newer")
		assert.False(w, w.expect(log, Cursor{}, "new newer").Expired, "only the first entry says so")
		last, err := log.Latest(w.Context(), 1)
		require.NoError(w, err)
		assert.False(w, last.Expired, "only the oldest page says so")
		assert.True(w, w.latestPage(log).Expired)
	})
}

func TestChangesOfMembersKeepTheGroupsAge(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		w.write(w.ann.open(nil), "old")
		w.pass(60*day, w.ann, w.bob)
		assert.False(w, w.latestPage(w.ann.connect().open(nil)).Expired)
		newcomer := w.member()
		w.pass(31*day, w.ann, newcomer)
		assert.True(w, w.latestPage(newcomer.connect().open(nil)).Expired)
	})
}

func TestReaderIsToldAfterTheRosterHasExpired(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		w.write(w.ann.open(nil), "old")
		w.pass(365*day, w.ann, w.bob)
		assert.True(w, w.latestPage(w.ann.connect().open(nil)).Expired)
	})
}

// The reader has only its identity, so the roster and its keys must have lasted too.
func TestLongLifetimes(t *testing.T) {
	for _, lifetime := range []time.Duration{100 * 365 * day, math.MaxInt64} {
		inWorld(t, func(w *world) { w.limits.LogTTL = lifetime }, func(w *world) {
			said, err := w.ann.Capabilities(w.Context())
			require.NoError(w, err)
			assert.InDelta(w, lifetime.Seconds(), said.Limits.LogSeconds, 1)
			w.write(w.ann.open(nil), "kept")
			w.pass(99*365*day, w.ann, w.bob)

			w.bob.state = inbox.NewMemoryState(nil)
			log := w.bob.connect().open(nil)
			assert.False(w, w.expect(log, Cursor{}, "kept").Expired)
		})
	}
}
