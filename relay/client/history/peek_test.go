package history

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestPeekDownloadsNoLargeEntry(t *testing.T) {
	inWatchedWorld(t, func(w *watchedWorld) {
		log := w.ann.open(nil)
		peek := func(n int) (words []string) {
			for e, err := range Peek(w.Context(), w.bob.group(), log.name, n) {
				require.NoError(w, err)
				words = append(words, describe(e)...)
			}
			return words
		}
		assert.Empty(w, peek(3))
		w.write(log, "1 2")
		require.NoError(w, log.Append(w.Context(), make([]byte, 1<<20)))
		w.write(log, "3")
		before := w.bob.downloaded.Load()
		assert.Equal(w, []string{"3", "2"}, peek(3))
		assert.Less(w, w.bob.downloaded.Load()-before, int64(3*4<<10))
	})
}
