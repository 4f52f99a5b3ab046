package escape

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestJSONWriter(t *testing.T) {
	for text, want := range map[string]string{
		"\"grüße 👩\u200d👧\"\n":             "\"grüße 👩\u200d👧\"\n",
		"\"a\x7f\u0085\u009b2J\"":          `"a\u007f\u0085\u009b2J"`,
		"\"\u202e\u2066\u200f\u061c.exe\"": `"\u202e\u2066\u200f\u061c.exe"`,
		"\"\x9b\\\\\u2028\"":               `"\ufffd\\\u2028"`,
	} {
		var written strings.Builder
		n, err := JSONWriter(&written).Write([]byte(text))
		require.NoError(t, err)
		assert.Equal(t, len(text), n)
		assert.Equal(t, want, written.String())
	}
}

func FuzzJSON(f *testing.F) {
	f.Add([]byte("{\"\u009b\": [\"\\\\\u202e\xff\", 1]}\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		escaped := JSON(text)
		require.True(t, utf8.Valid(escaped))
		for _, r := range string(escaped) {
			require.True(t, Safe(r) || r < ' ', "%q", r)
		}
		var before, after any
		if json.Unmarshal(text, &before) == nil {
			require.NoError(t, json.Unmarshal(escaped, &after))
			require.Equal(t, before, after)
		}
	})
}
