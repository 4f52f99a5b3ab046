package group

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/output"
)

const (
	// Lines are read ahead of the relay, so that the end of the input is noticed during an outage. A line takes a slot, and
	// one more for each bytesPerSlot.
	queueSlots   = 4096
	bytesPerSlot = 4 << 10
)

var (
	errNoInput     = errors.New("nothing was posted, because standard input has no text; with --quiet, that is no error")
	errBinaryInput = errors.New("standard input is binary data, not text; post it as a file, with sotto post GROUP - --name NAME, " +
		"or convert it with iconv if it is UTF-16 without a byte order mark")
)

// inputs opens the inputs whose writers may take their time. Waiting for one does not count against --timeout, and can be
// interrupted.
type inputs struct {
	console *console.Console
	waiting atomic.Int32 // calls of Read
}

func (in *inputs) isWaiting() bool { return in.waiting.Load() > 0 }

// stream reads what open returns until ctx ends. Since neither that call nor a read can be interrupted, they may outlast ctx.
func (in *inputs) stream(ctx context.Context, open func() (io.ReadCloser, error)) io.Reader {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.CloseWithError(console.ErrInterrupted) })
	go func() {
		source, err := open()
		if err == nil {
			defer source.Close()
			_, err = io.Copy(w, in.console.Confirming(ctx, source))
		}
		w.CloseWithError(err)
	}()
	return &countedReader{r, &in.waiting}
}

func (in *inputs) stdin(ctx context.Context) io.Reader {
	return in.stream(ctx, func() (io.ReadCloser, error) { return io.NopCloser(in.console.Stdin), nil })
}

// A countedReader counts the calls of Read that are under way.
type countedReader struct {
	source io.Reader
	calls  *atomic.Int32
}

func (r *countedReader) Read(p []byte) (int, error) {
	r.calls.Add(1)
	defer r.calls.Add(-1)
	return r.source.Read(p)
}

// awaitContent waits for the first byte of r, and returns a reader of all of it. If there is none, the error is errNoInput.
func awaitContent(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReader(r)
	_, err := buffered.Peek(1)
	if err == io.EOF {
		err = errNoInput
	}
	return buffered, err
}

// A text is the content of one message, of any length.
type text struct {
	start string
	rest  io.Reader // nil if start is all
}

// readText reads as much of a text as is kept in memory. If it is blank, the error is errNoInput.
func readText(r *output.Reader) (text, error) {
	b, err := io.ReadAll(io.LimitReader(r, output.MaxLine))
	switch {
	case err != nil:
		return text{}, explainInput(err)
	case len(b) == output.MaxLine:
		return text{string(b), r}, nil
	}
	all := strings.TrimLeft(strings.ReplaceAll(string(b), "\r\n", "\n"), "\n")
	all = strings.TrimRight(all, " \t\n")
	if strings.TrimSpace(all) == "" {
		return text{}, errNoInput
	}
	return text{start: all}, nil
}

func explainInput(err error) error {
	switch err {
	case output.ErrBinary:
		return errBinaryInput
	case console.ErrInterrupted:
		return err
	}
	return fmt.Errorf("cannot read standard input: %w", err)
}

// explainEmptyInput returns the reason why r has yielded no text.
func explainEmptyInput(r *output.Reader, refused *console.RefusedLines) error {
	if r.Omitted() > 0 {
		return errBinaryInput
	}
	return cmp.Or(refused.Err(), errNoInput)
}

// checkOmitted returns an error if r has left something out.
func checkOmitted(r *output.Reader, refused *console.RefusedLines) error {
	if err := refused.Err(); err != nil {
		return err
	}
	if r.Omitted() == 0 {
		return nil
	}
	return fmt.Errorf("%w: lines of binary data that were left out: %d; "+
		"to post all of it as a file, use sotto post GROUP - --name NAME",
		console.ErrIncomplete, r.Omitted())
}

// A lineQueue holds the lines that have been read and not yet posted.
type lineQueue struct {
	slots chan string // an empty one only takes room
	err   error       // set before slots is closed
}

// queueLines reads the lines of standard input in the background, and skips blank lines. If the input ends or fails
// before the first line, queueLines calls abandon.
func queueLines(ctx context.Context, in *inputs, abandon context.CancelCauseFunc) *lineQueue {
	q := &lineQueue{slots: make(chan string, queueSlots)}
	refused := &console.RefusedLines{Console: in.console}
	r := output.NewReader(in.stdin(ctx), refused.Add)
	go func() {
		count, err := q.fill(ctx, r)
		switch {
		case err != io.EOF:
			q.err = explainInput(err)
		case count > 0:
			q.err = checkOmitted(r, refused)
		default:
			q.err = explainEmptyInput(r, refused)
		}
		if count == 0 {
			abandon(q.err)
		}
		close(q.slots)
	}()
	return q
}

func (q *lineQueue) fill(ctx context.Context, r *output.Reader) (count int, _ error) {
	for {
		l, err := r.Next()
		if err != nil {
			return count, err
		}
		if strings.TrimSpace(l.Text) == "" {
			continue
		}
		count++
		slot := l.Text
		for range 1 + len(l.Text)/bytesPerSlot {
			select {
			case q.slots <- slot:
				slot = ""
			case <-ctx.Done():
				return count, console.ErrInterrupted
			}
		}
	}
}
