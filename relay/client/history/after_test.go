package history

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

func (w *world) expectAfter(log *Log, id, want string) {
	w.Helper()
	at, err := log.After(w.Context(), id)
	require.NoError(w, err)
	w.expect(log, at, want)
}

func TestAfter(t *testing.T) {
	withEachRelay(t, nil, func(w *world) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		first, second, third := w.post(bobs, "1"), w.post(anns, "2"), w.post(bobs, "3")
		w.expectAfter(anns, first, "2 3")
		w.expectAfter(bobs, second, "3")
		w.expectAfter(anns, third, "")

		mistyped, err := parseEntryID(anns.id, third)
		require.NoError(w, err)
		mistyped[idRunAt]++
		for _, id := range []string{mistyped.String(), third[1:]} {
			_, err = anns.After(w.Context(), id)
			assert.ErrorIs(w, err, ErrNotFound)
		}
	})
}

func TestAfterADeletedEntry(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		byAuthor, byOwner := w.post(bobs, "1"), w.post(bobs, "2")
		w.post(bobs, "3")
		require.NoError(w, bobs.Delete(w.Context(), byAuthor))
		require.NoError(w, anns.Delete(w.Context(), byOwner))
		w.expectAfter(anns, byAuthor, "3 DELETED DELETED")
		w.expectAfter(anns, byOwner, "3 DELETED DELETED")
	})
}

func TestAfterAnExpiredEntry(t *testing.T) {
	withEachRelay(t, holding(3), func(w *world) {
		anns := w.ann.open(nil)
		id := w.post(anns, "1")
		w.write(anns, "2 3 4 5")
		w.expectAfter(anns, id, "GAP 3 4 5")
	})
}

func TestAfterAnEntryThatARestoreHasLost(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns := w.ann.open(nil)
		w.write(anns, "1")
		backup := w.store.backup(w.T)
		id := w.post(anns, "2")
		w.restart(backup)
		w.write(w.bob.open(nil), "3")
		w.expectAfter(anns, id, "GAP 3")
	})
}

func TestAfterAnEntryWithACopy(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		anns, bobs := w.ann.open(nil), w.bob.open(nil)
		store := func() { w.forge(bobs, func(v *extension.View) *frame.Brep { return numbered(bobs, v, 1, "twice") }) }
		store()
		between := w.post(anns, "between")
		store()
		w.post(anns, "last")
		page, err := anns.Latest(w.Context(), 10)
		require.NoError(w, err)
		w.expectAfter(anns, page.Entries[0].ID, "between last")
		w.expectAfter(anns, between, "last")
	})
}
