package pairing

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv/vectors"
	"github.com/sotto-relay/sotto/internal/wordlist"
)

type codeVector struct{ Typed, Printed, Relay, Suggestion string }

func mustParse(t testing.TB, s string) Code {
	t.Helper()
	code, err := ParseCode(s)
	require.NoError(t, err, s)
	return code
}

func TestCodeVectors(t *testing.T) {
	for _, v := range vectors.Cases[codeVector](t, "codes.json") {
		if v.Printed != "" {
			code := mustParse(t, v.Typed)
			assert.Equal(t, v.Printed, code.String())
			assert.Equal(t, v.Relay, code.Relay)
		} else if _, err := ParseCode(v.Typed); assert.Error(t, err, v.Typed) && v.Suggestion != "" {
			assert.ErrorContains(t, err, "did you mean "+strconv.Quote(v.Suggestion))
		}
	}
}

func TestPrintedCodeHasNoToken(t *testing.T) {
	code := mustParse(t, "4821-harbor-corn@wss://relay.example.org/a?access_token=secret#key")
	assert.Equal(t, "4821-harbor-corn@relay.example.org/a", code.String())
}

// The chance that a word is missing from either position by bad luck is below 1e-9.
func TestNewCodesUseEveryWord(t *testing.T) {
	first, second, numbers, equal := map[string]bool{}, map[string]bool{}, map[uint32]bool{}, 0
	for range 64_000 {
		c := newCode()
		require.True(t, c.number >= 1000 && c.number <= 9999, c.number)
		first[c.words[0]], second[c.words[1]], numbers[c.number] = true, true, true
		if c.words[0] == c.words[1] {
			equal++
		}
	}
	assert.Len(t, first, len(wordlist.All()))
	assert.Len(t, second, len(wordlist.All()))
	assert.Greater(t, len(numbers), 8900)
	assert.Less(t, equal, 100, "the words are independent")
}

func FuzzParseCode(f *testing.F) {
	for _, v := range vectors.Cases[codeVector](f, "codes.json") {
		f.Add(v.Typed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		code, err := ParseCode(s)
		if err != nil {
			return
		}
		require.Regexp(t, `^\d+-[a-z]+-[a-z]+(@[\w.:/%-]+)?$`, code.String())
		short := Code{number: code.number, words: code.words}
		require.Equal(t, short, mustParse(t, short.String()))
	})
}
