package output

import (
	"bufio"
	"errors"
	"io"
	"strings"

	"golang.org/x/text/encoding/unicode"
)

// ErrBinary means that an input is not text. The caller adds how to send it as a file.
var ErrBinary = errors.New("it is binary data, not text")

// sampleBytes is how much of the start of an input decides whether it is text.
const sampleBytes = 512

// decoded returns a reader that converts UTF-16, and passes on other text. It goes by what the first read yields, since the
// next may not come for a long time.
func decoded(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReader(r)
	_, err := buffered.Peek(2) // no line of text is shorter
	if err != nil && err != io.EOF {
		return nil, err
	}
	start, _ := buffered.Peek(min(buffered.Buffered(), sampleBytes))
	sample := string(start)
	rest := io.Reader(buffered)
	if err == io.EOF { // a terminal would wait for another end
		rest = strings.NewReader(sample)
	}

	firstLine, _, _ := strings.Cut(sample, "\n")
	switch {
	case strings.HasPrefix(sample, "\xff\xfe"), isWideASCII(sample, 0):
		return unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewDecoder().Reader(rest), nil
	case strings.HasPrefix(sample, "\xfe\xff"), isWideASCII(sample, 1):
		return unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewDecoder().Reader(rest), nil
	case strings.HasPrefix(sample, "%PDF-"), isBinary(sample) && !isPlain(strings.TrimSuffix(firstLine, "\r")):
		return nil, ErrBinary
	}
	return rest, nil
}

// isWideASCII reports whether a sample looks like UTF-16 without a byte order mark, as some programs of Windows print it. The
// low byte of each character is at the given offset.
func isWideASCII(sample string, low int) bool {
	ascii := 0
	for i := 0; i+1 < len(sample); i += 2 {
		b := sample[i+low]
		if sample[i+1-low] == 0 && (b >= ' ' && b <= '~' || b == '\r' || b == '\n' || b == '\t') {
			ascii++
		}
	}
	return ascii >= 2 && ascii*3 > len(sample)
}
