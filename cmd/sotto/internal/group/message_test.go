package group

import (
	"encoding/json"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

func FuzzParseMessage(f *testing.F) {
	for _, seed := range []string{`plain`, `{"Name":"a"}`, `{"name":"a","text":1}`, `{"name":"","text":"[File: a]","file":{"ref":"A","name":"a","size":-1}}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, item []byte) {
		m := parseMessage(item)
		if again, _ := json.Marshal(m); utf8.ValidString(m.Text) && len(again) <= maxItem {
			require.Equal(t, m, parseMessage(again))
		}
	})
}
