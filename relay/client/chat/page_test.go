package chat_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/node"
)

func TestReadingContinuesAfterAnEarlierPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		room := newTeam(t, node.Config{}).members["ann"].chat
		for _, text := range []string{"a", "b", "c", "d", "e"} {
			_, err := room.Post(ctx, text)
			require.NoError(t, err)
		}
		page, err := room.Latest(ctx, 2)
		require.NoError(t, err)

		var following []string
		for range 3 { // the pages have b and c, then a, then nothing
			page, err = page.Earlier(ctx, 2)
			require.NoError(t, err)
			for m, err := range room.Read(ctx, page.Cursor()) {
				require.NoError(t, err)
				following = append(following, m.Text)
				break
			}
		}
		require.Equal(t, []string{"d", "b", "a"}, following)
	})
}
