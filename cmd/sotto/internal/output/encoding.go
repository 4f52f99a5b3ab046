package output

import (
	"bufio"
	"errors"
	"io"
	"strings"
)

// ErrBinary means that an input is not text. The caller adds how to send it as a file.
var ErrBinary = errors.New("it is binary data, not text")

// sampleBytes is how much of the start of an input decides whether it is text.
const sampleBytes = 512

// checkStart returns a reader for all of r, or ErrBinary if r begins with binary data. It examines only what the
// first read yields, since the next read may block for a long time.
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
