package access

import (
	"regexp"
	"strings"
)

// This file recognizes text that was probably not meant as a secret, or that can be guessed. Such text admits nobody,
// so the usual forms of random secrets must never be classified as guessable.

const (
	shortSecret  = 16
	manySwitches = 12 // see isScrambled
	mostWords    = 10 // more would be a good passphrase, or random characters in groups
	leastNovel   = 7  // see countNovel; sixteen random hexadecimal digits have about twelve
)

var (
	// generated matches the output of sotto token, and a UUID other than the nil and max placeholders.
	generated = regexp.MustCompile(`^(?i:sotto_[\da-f]{32}|[\da-f]{8}-[\da-f]{4}-[1-8][\da-f]{3}-[\da-f]{4}-[\da-f]{12})$`)

	// otherData matches an e-mail address, a URL, a path, a variable, a date and an IP address.
	otherData = regexp.MustCompile(`^[\w.+-]+@[\w-]+\.[a-zA-Z]{2}|://|^[~.]*/[\w.-]*/[a-z./_-]+$|^//|^\$[{(]|^\{\{|^\d{4}-\d\d-\d\d|^(\d{1,3}\.){3}\d`)

	// labelled matches a secret that has a name, a comment or quotes attached.
	labelled = regexp.MustCompile(`^([A-Z]?[a-z_.-]{3,}|[A-Z_]{3,})[=:][^=]|#[A-Za-z]{3,}$|\s#|^["'].*["']$`)

	// deviceName matches a capitalized name followed by words or short parts such as iPhone or 10th, each after a separator.
	deviceName = regexp.MustCompile(`^[A-Z][a-z]{2,}([-_.]([A-Z]?[a-z]+|[A-Za-z]{0,8}\d{0,4}[a-z]{0,2})){1,5}$`)

	wordsAndNumber = regexp.MustCompile(`^(.{1,3}|([A-Z]?[a-z]{2,}|[A-Z]{3,})*\d{0,10})$`)
	notAWord       = regexp.MustCompile(`[A-Z]{22}|(?i:[^aeiouy\d]{6}|^[\da-f]{12,}$)`)
	alphanumeric   = regexp.MustCompile(`[A-Za-z\d]+`)
)

// implausibility returns what is wrong with a secret, as the rest of a sentence about it, or "".
func implausibility(secret string) string {
	switch {
	case len(secret) < shortSecret:
		return "is short enough to be guessed"
	case countNovel(secret) < leastNovel && !generated.MatchString(secret):
		return "is a simple pattern that can be guessed"
	case isScrambled(secret) || generated.MatchString(secret): // the usual secrets skip the more expensive checks
		return ""
	case otherData.MatchString(secret):
		return "looks like an address, a path or a date, and not like a secret"
	case labelled.MatchString(secret):
		return "seems to include a name, a comment or quotes, which count as part of it"
	case isWords(secret) || deviceName.MatchString(secret):
		return "consists of words, like a heading, a name or a placeholder"
	}
	return ""
}

// countNovel counts, up to leastNovel, the characters that neither repeat or continue the previous one,
// nor have followed it before.
func countNovel(s string) (n int) {
	for i := 1; i < len(s) && n < leastNovel; i++ {
		if step := int(s[i]) - int(s[i-1]); step*step > 1 && !strings.Contains(s[:i], s[i-1:i+1]) {
			n++
		}
	}
	return n
}

// isScrambled reports whether s is hexadecimal or base64 that often switches between digits, lower case
// and upper case, which words do not.
func isScrambled(s string) bool {
	switches, previous := 0, rune(0)
	for _, r := range strings.TrimRight(s, "=") {
		switch {
		case '0' <= r && r <= '9':
			r = '0'
		case 'a' <= r && r <= 'z':
			r = 'a'
		case 'A' <= r && r <= 'Z':
			r = 'A'
		case strings.ContainsRune("+/-_", r):
			continue
		default:
			return false
		}
		if r != previous {
			switches, previous = switches+1, r
		}
	}
	return switches >= manySwitches && !strings.HasPrefix(s, "//")
}

func isWords(s string) bool {
	fields := alphanumeric.FindAllString(s, mostWords+1)
	for _, field := range fields {
		if !wordsAndNumber.MatchString(field) || notAWord.MatchString(field) {
			return false
		}
	}
	return len(fields) <= mostWords
}
