//go:build long || medium

package console

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/escape"
)

var hostile = []string{
	"", "plain", "gr\u00fc\u00dfe \U0001F600", "a\x1b]0;title\x07", "\u009b2J", "two\nlines\r\nthree", "\ttab",
	"\u202egnp.exe", "\x00\xff\xfe", "\u2028", "\u0301", "'\"\\", "zero\u200bwidth", "\U000E0041",
}

func TestPrintable(t *testing.T) {
	for in, want := range map[string]string{
		"grüße 'a' \\ \"b\"\t": "grüße 'a' \\ \"b\"\t",
		"\x1b[2J":              `\x1b[2J`,
		"\u009b\u202e\r\n":     `\u009b\u202e\r\n`,
		"a\xffb":               `a\xffb`,
	} {
		assert.Equal(t, want, Printable(in))
	}
	assert.Equal(t, "a\n    b\\x1b\n    ", Indented("a\r\nb\x1b\n"))
}

func TestPrintableKeepsScriptsAndEmoji(t *testing.T) {
	for _, text := range []string{
		"می\u200cخواهم\u200f", "👩\u200d👩\u200d👧", "❤\ufe0f", "1\u00a0000\u202f€\u3000",
		"🏴\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f", "\U0001faff",
	} {
		assert.Equal(t, text, Printable(text))
	}
	for _, r := range "\x00\x7f\u0085\u2028\u2029\u202a\u202d\u2066\u2069" {
		assert.NotContains(t, Printable(string(r)), string(r))
	}
}

func FuzzPrintable(f *testing.F) {
	for _, s := range hostile {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		for _, r := range Printable(s) {
			require.True(t, escape.Safe(r) || r == '\t', "%q", r)
		}
		for i, line := range strings.Split(Indented(s), "\n") {
			require.True(t, i == 0 || strings.HasPrefix(line, "    "))
			require.Equal(t, Printable(line), line)
		}
	})
}

func FuzzWriteJSON(f *testing.F) {
	for _, s := range hostile {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		var b bytes.Buffer
		require.NoError(t, WriteJSON(&b, s))
		line := strings.TrimSuffix(b.String(), "\n")
		require.Equal(t, Printable(line), line, "nothing for a terminal")
		var back string
		require.NoError(t, json.Unmarshal([]byte(line), &back))
		if utf8.ValidString(s) {
			require.Equal(t, s, back)
		}
	})
}
