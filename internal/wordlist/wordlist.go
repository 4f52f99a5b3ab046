// Package wordlist has the words of fingerprints and pairing codes.
package wordlist

import (
	_ "embed"
	"strings"
	"sync"
)

// text is the English list of BIP-39, byte for byte.
//
//go:embed words.txt
var text string

// All returns the 2,048 words in alphabetical order. No two begin with the same four letters. The
// caller must not modify the slice.
func All() []string { return words() }

var words = sync.OnceValue(func() []string { return strings.Fields(text) })
