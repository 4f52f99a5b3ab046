package console

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/internal/escape"
)

// Printable escapes terminal controls, bidirectional controls and invalid UTF-8 in s.
func Printable(s string) string {
	var b strings.Builder
	for len(s) > 0 {
		r, n := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && n == 1:
			fmt.Fprintf(&b, `\x%02x`, s[0])
		case escape.Safe(r) || r == '\t':
			b.WriteRune(r)
		default:
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
		s = s[n:]
	}
	return b.String()
}

// Quote is like Printable, but adds double quotes and escapes those within s. Unlike %q, it keeps the joiners and spaces that
// scripts and emoji need.
func Quote(s string) string { return `"` + Printable(quoteEscaper.Replace(s)) + `"` }

var quoteEscaper = strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\t", `\t`)

// Indented is like Printable, but keeps line breaks. It indents continuation lines, so that they
// cannot pass for another message.
func Indented(s string) string {
	lines := strings.Split(strings.ReplaceAll(s, "\r\n", "\n"), "\n")
	for i := range lines {
		lines[i] = Printable(lines[i])
	}
	return strings.Join(lines, "\n    ")
}

// WriteJSON writes v as one line, with JSON escapes for the characters that Printable escapes.
func WriteJSON(w io.Writer, v any) error { return json.NewEncoder(escape.JSONWriter(w)).Encode(v) }

// JSONTime returns t in UTC, or the zero time if JSON cannot express its year. A peer can claim any time.
func JSONTime(t time.Time) time.Time {
	if t = t.UTC(); t.Year() < 0 || t.Year() > 9999 {
		return time.Time{}
	}
	return t
}
