package output

import (
	"bufio"
	"bytes"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/internal/input"
)

const (
	// MaxLine is the most bytes of input that one Line stands for. A longer line comes in parts.
	MaxLine = 4 << 20

	// shortestAfterBinary is how long a line must be to end a stretch of binary data, which has shorter lines of text by chance.
	shortestAfterBinary = 3
)

// A Line is a line of text.
type Line struct {
	Text  string // valid UTF-8 without control characters, except for tabs
	Break string // "\n" or "\r\n"; empty at the end of the input, and if the line goes on in the next
}

// A Reader reads text, with a bounded amount of memory. Use either Next or Read.
type Reader struct {
	source  io.Reader
	scanner *bufio.Scanner // nil before the first read

	refuse func(line int)
	breaks int // the number of line breaks so far

	isInBinary bool
	omitted    int

	hasLineFeed     bool
	breaksAtReturns bool // the text has carriage returns in place of line feeds

	unread string // see Read
}

// NewReader returns a Reader that reads from r only as far as it is asked to, and converts it with [input.NewReader].
// It leaves out each line that is not UTF-8, and calls refuse with the line's number.
func NewReader(r io.Reader, refuse func(line int)) *Reader {
	return &Reader{source: input.NewReader(r), refuse: refuse}
}

// Omitted returns the number of lines that were left out, because they are binary data within a text.
func (r *Reader) Omitted() int { return r.omitted }

// Next returns the next line, or io.EOF. If the input begins with binary data, the error is ErrBinary. A line that an error
// has cut short is dropped.
func (r *Reader) Next() (Line, error) {
	if r.scanner == nil {
		source, err := checkStart(r.source)
		if err != nil {
			return Line{}, err
		}
		r.scanner = bufio.NewScanner(source)
		r.scanner.Buffer(nil, MaxLine)
		r.scanner.Split(r.split)
	}
	for r.scanner.Scan() {
		l := cutBreak(r.scanner.Text())
		number := r.breaks + 1
		if l.Break != "" {
			r.breaks++
		}
		if r.isInBinary {
			text := escapeSequence.ReplaceAllString(l.Text, "")
			r.isInBinary = len(text) < shortestAfterBinary || !isPlain(text)
		} else {
			r.isInBinary = isBinary(l.Text)
		}
		l.Text = strings.TrimLeft(l.Text, "\x00") // leading NUL bytes are a hole in a log file
		switch {
		case r.isInBinary:
			r.omitted++
		case !input.IsText(l.Text):
			r.refuse(number)
		default:
			l.Text = cleanLine(l.Text)
			return l, nil
		}
	}
	if err := r.scanner.Err(); err != nil {
		return Line{}, err
	}
	return Line{}, io.EOF
}

// split is a bufio.SplitFunc whose lines include their breaks.
func (r *Reader) split(data []byte, atEnd bool) (advance int, line []byte, err error) {
	if r.breaksAtReturns {
		if i := bytes.IndexAny(data, "\r\n"); i >= 0 {
			return i + 1, append(data[:i:i], '\n'), nil
		}
	}
	if i := bytes.IndexByte(data, '\n'); i >= 0 {
		r.hasLineFeed = true
		return i + 1, data[:i+1], nil
	}
	isFull := len(data) >= MaxLine
	isLast := atEnd && len(data) > 0 && r.scanner.Err() == nil
	if !isFull && !isLast {
		return 0, nil, nil
	}
	lastReturn := bytes.LastIndexByte(data, '\r')
	switch {
	case lastReturn >= 0 && !r.hasLineFeed && !isProgress(data):
		r.breaksAtReturns = true
		return r.split(data, atEnd)
	case isLast:
		return len(data), data, nil
	case lastReturn >= 0 && isProgress(data):
		return lastReturn + 1, nil, nil // it has been overwritten
	}
	end := partLength(data)
	return end, data[:end], nil
}

// isProgress reports whether the start of data has a percentage or an escape sequence.
func isProgress(data []byte) bool {
	return bytes.ContainsAny(data[:min(len(data), sampleBytes)], "%\x1b")
}

// partLength returns where to cut a full buffer, so that no character is split.
func partLength(data []byte) int {
	end := len(data) - 1
	for end > len(data)-utf8.UTFMax && !utf8.RuneStart(data[end]) {
		end--
	}
	return end
}

func cutBreak(line string) Line {
	for _, lineBreak := range []string{"\r\n", "\n"} {
		if text, found := strings.CutSuffix(line, lineBreak); found {
			return Line{text, lineBreak}
		}
	}
	return Line{Text: line}
}

// Read yields the lines with their breaks.
func (r *Reader) Read(p []byte) (int, error) {
	for r.unread == "" {
		l, err := r.Next()
		if err != nil {
			return 0, err
		}
		r.unread = l.Text + l.Break
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// Text returns the cleaned text of s. If any of s is binary, the error is ErrBinary. Otherwise, if a line is not
// UTF-8, the error names the first such line.
func Text(s string) (string, error) {
	var refusal error
	r := NewReader(strings.NewReader(s), func(line int) {
		if refusal == nil {
			refusal = input.EncodingError(line)
		}
	})
	text, err := io.ReadAll(r)
	switch {
	case err != nil:
		return "", err
	case r.Omitted() > 0:
		return "", ErrBinary
	case refusal != nil:
		return "", refusal
	}
	return string(text), nil
}

// garbled matches a colour, a progress line, or a NUL byte.
var garbled = regexp.MustCompile(`\x1b\[[0-9;:]*[mK]|\r[^\n]|\x00`)

// TextIfGarbled is like Text, but leaves UTF-8 alone unless it was clearly printed for a terminal. It is for a text that may be
// meant for another program.
func TextIfGarbled(s string) (string, error) {
	if utf8.ValidString(s) && (!strings.ContainsAny(s, "\x1b\r\x00") || !garbled.MatchString(s)) {
		return s, nil
	}
	return Text(s)
}
