package console

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/terminal"
)

// MaxMessage is the most that is read for one message. It is slightly more than fits in a frame.
const MaxMessage = 4 << 20

// CheckStdin returns an error if standard input is the null device, as it is for a program that was
// started with that stream closed. It would read like an empty pipe.
func (c *Console) CheckStdin() error {
	if f, ok := c.Stdin.(*os.File); ok && !terminal.Is(f) {
		info, _ := f.Stat() // SameFile returns false after an error
		null, _ := os.Stat(os.DevNull)
		if os.SameFile(info, null) && info.Mode()&os.ModeCharDevice != 0 { // on Windows, a pipe has no identity either
			return fmt.Errorf("standard input is closed or %s; pipe the content into the command, or name a file", os.DevNull)
		}
	}
	return nil
}

// WarnOfUnreadInput warns if something is piped into a command that has its content from arguments. Reading it instead could wait
// for ever, or take the input of a loop around the command.
// With onlyIfCertain, it does not warn of a pipe that is open but still empty.
func (c *Console) WarnOfUnreadInput(remedy string, onlyIfCertain bool) {
	state := terminal.PeekInput(c.Stdin)
	if state == terminal.WaitingInput || state == terminal.PossibleInput && !onlyIfCertain {
		c.Warnf("warning: standard input is not read; %s, or else redirect it from %s", remedy, os.DevNull)
	}
}

// Confirming returns a reader that fails instead of ending, if ConfirmEnd does at the end of r.
func (c *Console) Confirming(ctx context.Context, r io.Reader) io.Reader {
	return readerFunc(func(p []byte) (int, error) {
		n, err := r.Read(p)
		if err == io.EOF {
			err = cmp.Or(c.ConfirmEnd(ctx), err)
		}
		return n, err
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// ReadStdin returns standard input without its final LF or CRLF. A read cannot be interrupted, so if
// ctx ends first, the read continues until the program exits.
func (c *Console) ReadStdin(ctx context.Context) (string, error) {
	text, err := c.ReadStdinUpTo(ctx, MaxMessage)
	return TrimLineBreak(text), err
}

// TrimLineBreak returns text without its final LF or CRLF.
func TrimLineBreak(text string) string {
	text, ended := strings.CutSuffix(text, "\n")
	if ended {
		text = strings.TrimSuffix(text, "\r")
	}
	return text
}

// ReadStdinUpTo is like ReadStdin, with a limit in bytes instead of MaxMessage, and keeps the final line break.
func (c *Console) ReadStdinUpTo(ctx context.Context, limit int) (string, error) {
	type result struct {
		text []byte
		err  error
	}
	read := make(chan result, 1)
	go func() {
		text, err := io.ReadAll(io.LimitReader(c.Confirming(ctx, c.Stdin), int64(limit)+1))
		read <- result{text, err}
	}()
	var r result
	select {
	case <-ctx.Done():
		r.err = ErrInterrupted
	case r = <-read:
	}
	switch {
	case r.err == ErrInterrupted:
		return "", errors.New("interrupted, and nothing was sent")
	case len(r.text) > limit:
		return "", TooLarge("standard input", limit)
	}
	return string(r.text), r.err
}

// ErrLongLine stands for a line that Lines leaves out.
var ErrLongLine = errors.New("a line is longer than 4 MiB; send it as a file with sotto send")

// A Line is a line of standard input, ErrLongLine, or the error that ended the input.
type Line struct {
	Text string
	Err  error
}

// Lines reads standard input line by line, until it or ctx ends. As with ReadStdin, a read may outlast
// ctx. A line that a signal or an error has cut short is dropped.
func (c *Console) Lines(ctx context.Context) <-chan Line {
	lines := make(chan Line)
	give := func(l Line) bool {
		select {
		case lines <- l:
			return true
		case <-ctx.Done():
			return false
		}
	}
	go func() {
		defer close(lines)
		s := bufio.NewScanner(c.Confirming(ctx, c.Stdin))
		s.Buffer(nil, MaxMessage)
		isSkipping := false // the rest of a long line
		s.Split(func(data []byte, atEnd bool) (int, []byte, error) {
			n, line, err := bufio.ScanLines(data, atEnd && s.Err() == nil)
			if n == 0 && len(data) >= MaxMessage {
				return len(data), data, nil
			}
			return n, line, err
		})
		for s.Scan() {
			l := Line{Text: s.Text()}
			if len(l.Text) >= MaxMessage {
				l = Line{Err: ErrLongLine}
			}
			if ctx.Err() != nil || !isSkipping && !give(l) {
				return
			}
			isSkipping = l.Err != nil
		}
		switch err := s.Err(); {
		case err == ErrInterrupted:
			<-ctx.Done() // so that the caller sees the signal in one way only
		case err != nil:
			give(Line{Err: err})
		}
	}()
	return lines
}

// RefusedLines reports the lines of standard input that are not sent, because they are not UTF-8. It is not safe for
// concurrent use.
type RefusedLines struct {
	Console *Console

	first, count int
}

// Add records a refused line. It prints the warning at once, since the input may never end.
func (r *RefusedLines) Add(line int) {
	if r.count == 0 {
		r.first = line
	}
	r.count++
	r.Console.Warnf("warning: line %d is not UTF-8, or has a NUL byte, and was not sent; convert the input with iconv", line)
}

// Err returns the error with which the command ends, or nil if no line was refused.
func (r *RefusedLines) Err() error {
	if r.count == 0 {
		return nil
	}
	return fmt.Errorf("standard input: %w (lines that were not sent: %d)", input.EncodingError(r.first), r.count)
}

// ErrTooLarge is wrapped by the errors of TooLarge.
var ErrTooLarge = errors.New("too large")

// TooLarge returns the error for a text of more than limit bytes.
func TooLarge(what string, limit int) error {
	return fmt.Errorf("%s is %w: a text is limited to %d MiB, including padding; "+
		"send it as a file (standard input with sotto send TO -)",
		what, ErrTooLarge, limit>>20)
}
