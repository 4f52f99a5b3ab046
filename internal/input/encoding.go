package input

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ErrEncoding is wrapped by the errors for input that is binary, damaged, or in an unsupported or mixed encoding.
var ErrEncoding = errors.New("not UTF-8 text; convert it from its encoding with iconv -f ENCODING -t UTF-8")

// EncodingError returns the error for a line that is not text. The first line has the number 1.
func EncodingError(line int) error { return fmt.Errorf("line %d: %w", line, ErrEncoding) }

// IsText reports whether s is UTF-8 without NUL bytes. Those are a sign of UTF-16 that has no byte order mark.
func IsText(s string) bool { return utf8.ValidString(s) && !strings.Contains(s, "\x00") }

// CheckText returns an error for the first line of s of which [IsText] is false.
func CheckText(s string) error {
	number := 0
	for line := range strings.Lines(lineEnds.Replace(s)) {
		number++
		if !IsText(line) {
			return EncodingError(number)
		}
	}
	return nil
}

// NewReader returns a reader that removes the byte order mark from the start of r, and converts UTF-16 to UTF-8 if the
// mark says so. It passes on all other input unchanged, so the caller must check the result, as [IsText] does.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, &decoder{Transformer: unicode.BOMOverride(transform.Nop)})
}

// A decoder changes two things about [unicode.BOMOverride]. That waits for three bytes, which would hold back a short first
// line of a live stream. And it replaces damaged UTF-16 with U+FFFD, which would pass for text.
type decoder struct {
	transform.Transformer
	hasBegun bool
	isUTF16  bool
}

// damaged stands for U+FFFD in UTF-16. It has the same length, and its NUL byte is refused even in a comment.
const damaged = "\xff\x00\xff"

func (d *decoder) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	if !d.hasBegun {
		d.isUTF16 = bytes.HasPrefix(src, []byte("\xff\xfe")) || bytes.HasPrefix(src, []byte("\xfe\xff"))
		if !d.isUTF16 && bytes.Contains(src, []byte("\n")) {
			atEOF = true // no mark has a line feed, so further bytes cannot complete one
		}
	}
	nDst, nSrc, err = d.Transformer.Transform(dst, src, atEOF)
	if nSrc > 0 {
		d.hasBegun = true
	}
	if d.isUTF16 {
		copy(dst, bytes.ReplaceAll(dst[:nDst], []byte("\uFFFD"), []byte(damaged)))
	}
	return nDst, nSrc, err
}
