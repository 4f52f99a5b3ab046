package input

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// maxLineBytes bounds the memory that [ScanFile] needs.
const maxLineBytes = 1 << 20

// ScanFile calls visit for the lines that [ReadFile] and [Lines] would give, without holding the whole file in memory.
// It stops at the first error of visit, and adds the file's name to it.
func ScanFile(path string, limit int64, visit func(Line) error) error {
	f, err := Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if isLarger(f, limit) {
		return tooLarge(f, limit)
	}
	limited := &io.LimitedReader{R: f, N: limit + 1} // pipes and devices have no size
	r := bufio.NewReader(limited)
	encoding, err := readEncoding(r)
	if err != nil {
		return err
	}
	blocks := bufio.NewScanner(r)
	blocks.Buffer(make([]byte, sampleBytes), maxLineBytes)
	blocks.Split(encoding.splitBlocks)
	linesBefore := 0
	for blocks.Scan() && blocks.Err() == nil { // after an error, the last line may be cut short
		if limited.N == 0 {
			return tooLarge(f, limit)
		}
		// Each block gets the mark, so that its own first bytes are not taken for one.
		text, err := decode(slices.Concat([]byte(encoding.mark), blocks.Bytes()), linesBefore)
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		for line := range Lines(text) {
			line.Number += linesBefore
			if err := visit(line); err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
		}
		linesBefore += strings.Count(text, "\n")
	}
	if errors.Is(blocks.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("%s: line %d is longer than %d bytes; check the path", path, linesBefore+1, maxLineBytes)
	}
	return blocks.Err()
}

// An encoding has the bytes of a file's byte order mark, and those of its line ends.
type encoding struct{ mark, lf, cr string }

var (
	utf8Encoding = encoding{"\ufeff", "\n", "\r"}
	encodings    = []encoding{utf8Encoding, {"\xff\xfe", "\n\x00", "\r\x00"}, {"\xfe\xff", "\x00\n", "\x00\r"}}
)

// readEncoding consumes the byte order mark, if there is one.
func readEncoding(r *bufio.Reader) (encoding, error) {
	start, err := r.Peek(len(utf8Encoding.mark))
	if err != nil && err != io.EOF {
		return encoding{}, err
	}
	for _, e := range encodings {
		if strings.HasPrefix(string(start), e.mark) {
			_, err = r.Discard(len(e.mark))
			return e, err
		}
	}
	return utf8Encoding, nil
}

// splitBlocks is a [bufio.SplitFunc] that returns as many whole lines as there are.
func (e encoding) splitBlocks(data []byte, atEOF bool) (advance int, block []byte, err error) {
	if atEOF && len(data) > 0 {
		return len(data), data, nil
	}
	width := len(e.lf)
	last := len(data) - len(data)%width
	for end := last; end > 0; end -= width {
		unit := string(data[end-width : end])
		if unit == e.lf || unit == e.cr && end < last { // a final CR may be half of a CRLF
			return end, data[:end], nil
		}
	}
	return 0, nil, nil
}
