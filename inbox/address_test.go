package inbox_test

import (
	"encoding/json"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

func FuzzAddressJSON(f *testing.F) {
	for _, name := range []string{"alice", "\xff\x00key", `{"Realm":1,"Hex":"zz"}`} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		var got inbox.Address
		_ = json.Unmarshal([]byte(name), &got) // must not panic
		a := inbox.Address{Realm: 2, Name: name}
		text, err := json.Marshal(a)
		require.NoError(t, err)
		require.NoError(t, json.Unmarshal(text, &got))
		require.Equal(t, a, got)

		type released inbox.Address
		if before, _ := json.Marshal(released(a)); utf8.ValidString(name) {
			require.Equal(t, string(before), string(text))
		}
	})
}
