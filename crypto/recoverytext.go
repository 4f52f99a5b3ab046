package crypto

import (
	"crypto/subtle"
	"encoding/hex"
	"regexp"
	"strings"

	"github.com/sotto-relay/sotto/internal/input"
)

// This file finds a recovery key in a text (spec pairing.md, "Recovery keys"). The SDK's recovery.ts does the same.

const (
	seedDigits     = 64
	recoveryDigits = seedDigits + 8

	// maxCandidates is how many places are tried for a key without its prefix. Each has one chance in 2^32 of passing the
	// checksum by accident.
	maxCandidates = 16
)

const (
	errNoRecoveryKey = recoveryError("that is not a recovery key, which is " + recoveryPrefix + " and nine groups of eight digits")
	errMistypedKey   = recoveryError("the recovery key is incomplete or mistyped; check all nine groups of eight digits")
	errSeveralKeys   = recoveryError("the text has several different keys; give only one recovery key")
	errNewerKey      = recoveryError("the recovery key is of a newer format, or mistyped; check its beginning, " +
		"or upgrade this program")
)

var (
	// markup matches what has letters or digits but only separates: escaped white space, a terminal's control sequence, and
	// the number of an item in a list.
	markup       = regexp.MustCompile(`\\[nrt]|\x1b\[[0-9;]*[A-Za-z~]|(?:^|\n) *[1-9][.)] `)
	alphanumeric = regexp.MustCompile(`[0-9A-Za-z]+`)
	lookalikes   = strings.NewReplacer("o", "0", "i", "1", "l", "1")

	// These apply to a foldedText.
	keyPrefix    = regexp.MustCompile(`(rec0veryv1)[0-9a-f]{16}`)
	newerPrefix  = regexp.MustCompile(`s0tt0rec0veryv[2-9]`)
	partOfKey    = regexp.MustCompile(`s0tt0rec0veryv1|[0-9a-f]{24}`)
	identitySeed = regexp.MustCompile(`ed25519seed([0-9a-f]{64})`)
)

// A foldedText has only the letters and digits of a text, in lower case, and with digits for the letters that resemble them.
type foldedText struct {
	text       string
	startsWord map[int]bool
}

func foldText(text string) foldedText {
	text = markup.ReplaceAllString(strings.Map(narrow, text), " ")
	var folded strings.Builder
	startsWord := make(map[int]bool)
	for _, word := range alphanumeric.FindAllString(text, -1) {
		startsWord[folded.Len()] = true
		folded.WriteString(lookalikes.Replace(strings.ToLower(word)))
	}
	return foldedText{folded.String(), startsWord}
}

// narrow replaces the full-width characters of East Asian keyboards with ASCII.
func narrow(r rune) rune {
	if '！' <= r && r <= '～' {
		return r - '！' + '!'
	}
	return r
}

// digitsAt returns the digits at an offset if there are as many as a key has, and otherwise "".
func (f foldedText) digitsAt(start int) string {
	end := start + recoveryDigits
	if end > len(f.text) || !isHex(f.text[start:end]) {
		return ""
	}
	if end < len(f.text) && !f.startsWord[end] && isHex(f.text[end:end+1]) {
		return ""
	}
	return f.text[start:end]
}

func isHex(s string) bool { return strings.TrimLeft(s, "0123456789abcdef") == "" }

func hasValidChecksum(digits string) bool {
	b, _ := hex.DecodeString(digits) // digitsAt has checked them
	return len(b) > 0 && subtle.ConstantTimeCompare(b[seedDigits/2:], recoveryChecksum(b[:seedDigits/2])) == 1
}

// findRecoverySeed returns the seed of the only key in a text. Comments count only if the rest has no trace of a key, since
// people comment out a former one.
func findRecoverySeed(text string) ([]byte, error) {
	f := foldText(input.StripComments(text))
	if !partOfKey.MatchString(f.text) && !newerPrefix.MatchString(f.text) {
		f = foldText(text)
	}
	if newerPrefix.MatchString(f.text) {
		return nil, errNewerKey
	}
	candidates, err := f.candidates()
	if err != nil {
		return nil, err
	}
	var seeds []string
	for digits := range candidates {
		if hasValidChecksum(digits) {
			seeds = append(seeds, digits[:seedDigits])
		}
	}
	switch {
	case len(seeds) > 1:
		return nil, errSeveralKeys
	case len(seeds) == 0 && partOfKey.MatchString(f.text) && !identitySeed.MatchString(f.text):
		return nil, errMistypedKey
	case len(seeds) == 0:
		return nil, errNoRecoveryKey
	}
	for _, match := range identitySeed.FindAllStringSubmatch(f.text, -1) {
		if match[1] != seeds[0] {
			return nil, errSeveralKeys
		}
	}
	return hex.DecodeString(seeds[0])
}

// candidates returns the digits that may be a key. Those after a prefix must be one, so that a mistyped key is not passed
// over for another.
func (f foldedText) candidates() (map[string]bool, error) {
	all := make(map[string]bool)
	for _, match := range keyPrefix.FindAllStringSubmatchIndex(f.text, -1) {
		digits := f.digitsAt(match[3])
		if !hasValidChecksum(digits) {
			return nil, errMistypedKey
		}
		all[digits] = true
	}
	for start := range f.startsWord {
		if digits := f.digitsAt(start); digits != "" {
			all[digits] = true
		}
		if len(all) > maxCandidates {
			return nil, errSeveralKeys
		}
	}
	return all, nil
}
