// Package escape keeps untrusted text from acting on the terminal that shows it. It imports only
// the standard library, so that any package can use it.
package escape

import (
	"fmt"
	"io"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Safe reports whether r can neither command a terminal, start a line, nor override the direction
// of the text around it. Unlike unicode.IsPrint, it accepts the joiners, marks and spaces that
// scripts and emoji need, and characters that are newer than Go's tables.
func Safe(r rune) bool { return !unicode.IsControl(r) && !unicode.Is(layout, r) }

var layout = &unicode.RangeTable{R16: []unicode.Range16{
	{Lo: 0x2028, Hi: 0x202e, Stride: 1}, // line and paragraph separators, bidi embeddings and overrides
	{Lo: 0x2066, Hi: 0x206f, Stride: 1}, // bidi isolates, deprecated shaping controls
	{Lo: 0xfff9, Hi: 0xfffb, Stride: 1}, // annotations, which may hide text
}}

// JSON returns encoded JSON with the same value, in which all characters that are not [Safe] and
// all direction marks have the form \uXXXX. Invalid UTF-8 becomes \ufffd. Characters below the
// space are left alone, since valid JSON has them only as white space. If there is nothing to
// escape, JSON returns text itself.
func JSON(text []byte) []byte {
	var escaped []byte
	copied := 0
	for i := 0; i < len(text); {
		if text[i] < '\x7f' {
			i++
			continue
		}
		r, size := utf8.DecodeRune(text[i:])
		if size == 1 || !Safe(r) || unicode.Is(unicode.Bidi_Control, r) {
			escaped = append(escaped, text[copied:i]...)
			for _, unit := range utf16.AppendRune(nil, r) {
				escaped = fmt.Appendf(escaped, `\u%04x`, unit)
			}
			copied = i + size
		}
		i += size
	}
	if escaped == nil {
		return text
	}
	return append(escaped, text[copied:]...)
}

// JSONWriter returns a writer that applies [JSON] to what it passes on to w. A write must not end
// within a character; slog's handlers and json.Encoder write whole lines.
func JSONWriter(w io.Writer) io.Writer { return jsonWriter{w} }

type jsonWriter struct{ w io.Writer }

func (j jsonWriter) Write(text []byte) (int, error) {
	if _, err := j.w.Write(JSON(text)); err != nil {
		return 0, err
	}
	return len(text), nil
}
