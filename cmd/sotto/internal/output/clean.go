// Package output turns what programs print into plain text, for commands that send it to people.
//
// It removes the escape sequences of terminals, and reduces a progress line to what a terminal would finally show. It
// leaves out and reports the lines that are binary data or not UTF-8.
package output

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

var (
	// toLineStart matches the sequences with which progress bars return to the first column, as with a carriage return.
	toLineStart = regexp.MustCompile(`\x1b\[[01]?G`)

	// escapeSequence matches the sequences of ECMA-48, also one that the end of the line has cut.
	escapeSequence = regexp.MustCompile(`\x1b(?:` +
		`\[[0-?]*[ -/]*(?:[@-~]|$)` + // colours and movements
		`|[\]PX^_][^\a\x1b]*(?:\a|\x1b\\)` + // titles and hyperlinks
		`|[ -/]*[0-~]?)`)
)

// cleanLine returns the text of a line of UTF-8 that has no line break.
func cleanLine(line string) string {
	if isPlain(line) {
		return line
	}
	line = escapeSequence.ReplaceAllString(toLineStart.ReplaceAllString(line, "\r"), "")
	visible := ""
	for part := range strings.SplitSeq(line, "\r") {
		if part = applyControls(part); strings.TrimSpace(part) != "" || strings.TrimSpace(visible) == "" {
			visible = part
		}
	}
	return visible
}

// isPlain reports whether a line is UTF-8 that needs no change.
func isPlain(line string) bool {
	return !strings.ContainsFunc(line, func(r rune) bool {
		return unicode.IsControl(r) && r != '\t' || r == utf8.RuneError || r == byteOrderMark
	})
}

const byteOrderMark = '\uFEFF'

// applyControls carries out backspaces, drops what has no appearance, and replaces other control characters with spaces.
func applyControls(text string) string {
	var shown []rune
	for _, r := range text {
		switch {
		case r == '\b':
			shown = shown[:max(len(shown)-1, 0)]
		case r == '\a', r == byteOrderMark:
		case unicode.IsControl(r) && r != '\t':
			shown = append(shown, ' ')
		default:
			shown = append(shown, r)
		}
	}
	return string(shown)
}

// isBinary reports whether data is clearly not text in any encoding. About a tenth of the bytes of compressed data are control
// characters that text does not use, and other formats have runs of zeros.
func isBinary(data string) bool {
	data = strings.TrimLeft(data, "\x00") // a log file that was truncated under its writer begins with a hole
	if strings.Count(data, "\x00\x00")*8 > len(data) {
		return true
	}
	if utf8.ValidString(data) && !strings.Contains(data, "\x00") {
		return false
	}
	unusual := 0
	for _, b := range []byte(data) {
		if b > 0 && b < ' ' && !strings.ContainsRune("\a\b\t\n\v\f\r\x1b", rune(b)) {
			unusual++
		}
	}
	return unusual >= 2 && unusual*32 > len(data)
}
