package passwire

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestInvalidPassesAreRefused(t *testing.T) {
	valid := Pass{ID: ID("x"), Expires: 1, State: Open}
	for _, passes := range [][]Pass{
		{{ID: "", Expires: 1, State: Open}},
		{{ID: "0" + strings.Repeat("X", 30) + "0", Expires: 1, State: Open}},
		{{ID: valid.ID, State: Open}},
		{valid, {ID: valid.ID, Expires: 1, State: "other"}},
	} {
		_, err := DecodePasses(Request{Passes: passes}.Encode())
		assert.Error(t, err, passes)
	}
}

func FuzzDecodePasses(f *testing.F) {
	f.Add(Request{Verb: PutVerb, Passes: []Pass{{ID: ID("x"), Expires: 1, State: Open}}}.Encode())
	f.Fuzz(func(t *testing.T, body []byte) {
		passes, err := DecodePasses(body)
		if err != nil || len(passes) == 0 {
			return
		}
		again, err := DecodePasses(Request{Passes: passes}.Encode())
		require.NoError(t, err)
		assert.Equal(t, passes, again)
	})
}
