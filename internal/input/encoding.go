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
var ErrEncoding = errors.New("not UTF-8, or has a NUL byte; convert it from its encoding with iconv -f ENCODING -t UTF-8")

// EncodingError returns the error for a line that is not text. The first line has the number 1.
func EncodingError(line int) error { return fmt.Errorf("line %d: %w", line, ErrEncoding) }

// IsText reports whether s is UTF-8 without NUL bytes. NUL bytes are a sign of UTF-16 that has no byte order mark.
func IsText(s string) bool { return utf8.ValidString(s) && !strings.Contains(s, "\x00") }

// NewReader returns a reader that removes the byte order mark from the start of r, and converts UTF-16 to UTF-8 if the
// mark says so. It passes on all other input unchanged, so the caller must check the result, as [IsText] does.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, &prompt{Transformer: unicode.BOMOverride(transform.Nop)})
}

// A prompt is a Transformer that keeps [unicode.BOMOverride] from waiting for a third byte if the first line is
// shorter than that, such as "1\n" in a live stream.
type prompt struct {
	transform.Transformer
	hasBegun bool
}

func (p *prompt) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	isShortLine := !p.hasBegun && len(src) < 3 && bytes.HasSuffix(src, []byte("\n"))
	nDst, nSrc, err = p.Transformer.Transform(dst, src, atEOF || isShortLine)
	p.hasBegun = p.hasBegun || nSrc > 0
	return nDst, nSrc, err
}
