package output

import (
	"bufio"
	"errors"
	"io"
	"regexp"
	"strings"
)

// ErrBinary means that an input is not text. The caller adds how to send it as a file.
var ErrBinary = errors.New("it is binary data, not text")

// sampleBytes is how much of the start of an input decides whether it is text.
const sampleBytes = 512

// checkStart returns a reader of all of r, unless that begins with binary data. It goes by what the first read yields, since
// the next may not come for a long time.
func checkStart(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReader(r)
	_, err := buffered.Peek(1)
	if err != nil {
		return nil, err
	}
	start, _ := buffered.Peek(min(buffered.Buffered(), sampleBytes))
	sample := string(start)
	firstLine, _, _ := strings.Cut(sample, "\n")
	if strings.HasPrefix(sample, "%PDF-") || isBinary(sample) && !isPlain(strings.TrimSuffix(firstLine, "\r")) {
		return nil, ErrBinary
	}
	return buffered, nil
}

// strayNulls matches the NUL bytes that UTF-16 has next to each line feed, and between ASCII characters. It does not match
// those that separate names, or a hole in a log file.
var strayNulls = regexp.MustCompile(`^\x00(?:[^\x00]|$)|\x00[^\x00]\x00|\x00\n`)

// hasStrayNulls reports whether a line, with its break, comes from UTF-16 that has no byte order mark. Its bytes are often
// valid UTF-8 too.
func hasStrayNulls(line string) bool {
	return strings.Contains(line, "\x00") && strayNulls.MatchString(line)
}
