//go:build long || medium

package console

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

var shellWords = []struct{ text, posix, cmd, powerShell string }{
	{`wss://relay.example.org:443/a`, `wss://relay.example.org:443/a`, `wss://relay.example.org:443/a`, `wss://relay.example.org:443/a`},
	{``, `''`, `""`, `""`},
	{`C:\data\relay`, `'C:\data\relay'`, `C:\data\relay`, `C:\data\relay`},
	{`Bob's team`, `'Bob'\''s team'`, `"Bob's team"`, `"Bob's team"`},
	{`#a&b|c^d<e>(f);,`, `'#a&b|c^d<e>(f);,'`, `"#a&b|c^d<e>(f);,"`, `"#a&b|c^d<e>(f);,"`},
	{`50% off`, `'50% off'`, `"50% off"`, `"50% off"`},
	{`a %OS% b`, `'a %OS% b'`, `^"a ^%OS^% b^"`, `'a %OS% b'`},
	{`C:\my data\`, `'C:\my data\'`, `^"C:\my data\\^"`, `'C:\my data\'`},
	{`a\" & b`, `'a\" & b'`, `^"a\\\^" ^& b^"`, `'a\" & b'`},
	{`it’s $(x)`, `'it’s $(x)'`, `"it’s $(x)"`, `'it’’s $(x)'`},
	{"`a` “b”", "'`a` “b”'", "\"`a` “b”\"", "'`a` “b”'"},
}

func TestQuotingForEachShell(t *testing.T) {
	for _, word := range shellWords {
		assert.Equal(t, word.posix, posixWord(word.text))
		assert.Equal(t, word.cmd, windowsWord(word.text, func() bool { return false }))
		assert.Equal(t, word.powerShell, windowsWord(word.text, func() bool { return true }))
	}
}
