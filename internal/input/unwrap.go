package input

import (
	"encoding/base64"
	"regexp"
	"strconv"
	"strings"
)

// maxWrappers is how many of Proofpoint's URLs may be nested. Percent-encoding may be of any depth.
const maxWrappers = 3

const base64Alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

var (
	quoteMarks   = strings.NewReplacer(">", "", "&gt;", "", `\`, "")
	escape       = regexp.MustCompile(`%(?:25)*[0-9A-Fa-f]{2}`)
	proofpointV2 = regexp.MustCompile(`/v2/url\?u=([\w.-]+)`)
	proofpointV3 = regexp.MustCompile(`/v3/__([^;]+)__;([\w-]*)`)
	placeholder  = regexp.MustCompile(`\*\*[\w-]|\*`)
)

// Unwrap undoes what mail and chat programs do to the URLs in a text (spec links.md). It removes all space, the marks of
// quoted lines and Markdown's backslashes, and decodes a URL that is inside another. The result is only fit for searching.
func Unwrap(text string) string {
	text = squeeze(text)
	for range maxWrappers {
		text = escape.ReplaceAllStringFunc(text, unescape)
		text = proofpointV2.ReplaceAllStringFunc(text, decodeProofpointV2)
		text = proofpointV3.ReplaceAllStringFunc(text, decodeProofpointV3)
	}
	return squeeze(escape.ReplaceAllStringFunc(text, unescape))
}

func squeeze(text string) string { return quoteMarks.Replace(strings.Join(Fields(text), "")) }

// unescape decodes a character that was percent-encoded any number of times. One that a URL cannot contain stays encoded once.
func unescape(escaped string) string {
	digits := escaped[len(escaped)-2:]
	c, _ := strconv.ParseUint(digits, 16, 8) // the pattern has matched
	if c == '\r' || c == '\n' || c > ' ' && c <= '~' && c != '%' {
		return string(rune(c))
	}
	return "%" + digits
}

func decodeProofpointV2(wrapped string) string {
	return "?" + strings.NewReplacer("-", "%", "_", "/").Replace(proofpointV2.FindStringSubmatch(wrapped)[1])
}

// decodeProofpointV3 puts back the characters that follow the URL in base64. A * stands for one of them, and ** with a
// digit of base64 for two more than that digit's value.
func decodeProofpointV3(wrapped string) string {
	parts := proofpointV3.FindStringSubmatch(wrapped)
	removed, _ := base64.RawURLEncoding.DecodeString(parts[2]) // if these are damaged, so is the result
	return "?" + placeholder.ReplaceAllStringFunc(parts[1], func(stars string) string {
		n := 1
		if len(stars) > 1 {
			n = strings.IndexByte(base64Alphabet, stars[2]) + 2
		}
		n = min(n, len(removed))
		restored := string(removed[:n])
		removed = removed[n:]
		return restored
	}) + ";"
}
