package chat

import (
	"encoding/json"
	"os"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client/history"
)

// FuzzMessagesOf starts from the vectors that the TypeScript SDK is tested with too.
func FuzzMessagesOf(f *testing.F) {
	data, err := os.ReadFile("testdata/items.json")
	require.NoError(f, err)
	var vectors struct {
		Cases []struct {
			Why, Item   string
			IsCanonical bool
			Message     Message
		}
	}
	require.NoError(f, json.Unmarshal(data, &vectors))
	require.NotEmpty(f, vectors.Cases)
	parse := func(item []byte) Message { return MessagesOf(&history.Entry{Items: [][]byte{item}})[0] }
	for _, c := range vectors.Cases {
		assert.Equal(f, c.Message, parse([]byte(c.Item)), c.Why)
		if c.IsCanonical {
			assert.Equal(f, c.Item, string(c.Message.Encode()), c.Why)
		}
		f.Add([]byte(c.Item))
	}
	f.Fuzz(func(t *testing.T, item []byte) {
		m := parse(item)
		if again := m.Encode(); utf8.ValidString(m.Text) && len(again) <= MaxSize {
			require.Equal(t, m, parse(again))
		}
	})
}
