package input

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// IsSpace reports whether r is white space or one of the invisible characters that come along
// when text is copied from a web page or a chat.
func IsSpace(r rune) bool {
	switch r {
	case '\u00ad', '\u200b', '\u200c', '\u200d', '\u2060', '\ufeff':
		return true
	}
	return unicode.IsSpace(r) || unicode.Is(unicode.Bidi_Control, r)
}

// Trim removes leading and trailing space, as defined by [IsSpace].
func Trim(s string) string { return strings.TrimFunc(s, IsSpace) }

// Fields splits s around runs of space, as defined by [IsSpace].
func Fields(s string) []string { return strings.FieldsFunc(s, IsSpace) }

// closingQuotes maps opening quotes to closing ones.
var closingQuotes = map[rune]string{'"': `"`, '\'': "'", '“': "”", '‘': "’", '„': "“", '«': "»"}

// StartsQuoted reports whether s begins with a straight or typographic quotation mark.
func StartsQuoted(s string) bool {
	open, _ := utf8.DecodeRuneInString(s)
	return closingQuotes[open] != ""
}

// CutQuoted returns the content of the quoted string at the start of s and the text after it.
// There are no escapes, so Windows paths need none.
func CutQuoted(s string) (content, rest string, ok bool) {
	if !StartsQuoted(s) {
		return "", "", false
	}
	open, n := utf8.DecodeRuneInString(s)
	return strings.Cut(s[n:], closingQuotes[open])
}

// Unquote removes the space around s and then one pair of quotes, if they enclose all of it.
func Unquote(s string) string {
	s = Trim(s)
	if content, rest, ok := CutQuoted(s); ok && rest == "" {
		return content
	}
	return s
}

// Token removes the space, quotes, backticks and angle brackets around a pasted key or URL.
func Token(s string) string {
	s = Trim(Unquote(s))
	if n := len(s); n > 1 && (s[0] == '<' && s[n-1] == '>' || s[0] == '`' && s[n-1] == '`') {
		return Trim(s[1 : n-1])
	}
	return s
}

// Word normalizes a name or keyword: lower case, without quotes, and with hyphens for underscores.
func Word(s string) string { return strings.ReplaceAll(strings.ToLower(Token(s)), "_", "-") }

// StripComment removes a comment and the surrounding space from a line. A comment starts with a #
// at the start of the line or after white space, so URL#KEY has none.
func StripComment(line string) string {
	line = Trim(line)
	previous := ' '
	for i, r := range line {
		if r == '#' && unicode.IsSpace(previous) {
			return Trim(line[:i])
		}
		previous = r
	}
	return line
}

// StripComments applies [StripComment] to each line of a text, and leaves out the empty ones.
func StripComments(text string) string {
	var kept strings.Builder
	for line := range Lines(lineEnds.Replace(text)) {
		kept.WriteString(line.Text + "\n")
	}
	return kept.String()
}
