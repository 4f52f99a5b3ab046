package group

import (
	"encoding/json"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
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

func FuzzParseForward(f *testing.F) {
	f.Add([]byte(`{"version":1,"relay":"wss://relay.example.org","relay_key":"` + testenv.NumberedIdentity(1).String() + `"}`))
	f.Add([]byte(`{"version":2,"relay":"a"}`))
	f.Fuzz(func(t *testing.T, item []byte) {
		if parsed := parseForward(item); parsed != nil {
			require.Equal(t, forwardVersion, parsed.Version)
			require.NotEmpty(t, parsed.Relay)
		}
	})
}
