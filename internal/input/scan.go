package input

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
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
	blocks := bufio.NewScanner(NewReader(limited))
	blocks.Buffer(make([]byte, sampleBytes), maxLineBytes)
	blocks.Split(splitBlocks)
	linesBefore := 0
	for blocks.Scan() && blocks.Err() == nil { // after an error, the last line may be cut short
		if limited.N == 0 {
			return tooLarge(f, limit)
		}
		text, err := endLines(blocks.Bytes(), linesBefore)
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		for line := range Lines(text) {
			line.Number += linesBefore
			if !utf8.ValidString(line.Text) {
				return fmt.Errorf("%s: %w", path, EncodingError(line.Number))
			}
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

// splitBlocks is a [bufio.SplitFunc] that returns as many whole lines as there are.
func splitBlocks(data []byte, atEOF bool) (advance int, block []byte, err error) {
	if atEOF && len(data) > 0 {
		return len(data), data, nil
	}
	certain := bytes.TrimSuffix(data, []byte("\r")) // a final CR may be half of a CRLF
	end := bytes.LastIndexAny(certain, "\r\n") + 1
	if end == 0 {
		return 0, nil, nil
	}
	return end, data[:end], nil
}
