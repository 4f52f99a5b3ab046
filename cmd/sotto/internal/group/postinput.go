package group

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/output"
)

const (
	// Lines are read ahead of the relay, so that the end of the input is noticed during an outage. A line takes a slot, and
	// one more for each bytesPerSlot.
	queueSlots   = 4096
	bytesPerSlot = 4 << 10
)

var errNoInput = errors.New("nothing was posted, because standard input has no text; with --quiet, that is no error")

// A stream is an input whose writer may take its time. Waiting for it does not count against --timeout, and can be interrupted.
type stream struct {
	pipe     *io.PipeReader
	watchdog *account.Watchdog
}

// newStream reads what open returns until ctx ends. Since neither that call nor a read can be interrupted, they may outlast ctx.
func newStream(ctx context.Context, a *account.Account, open func() (io.ReadCloser, error)) *stream {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.CloseWithError(console.ErrInterrupted) })
	go func() {
		source, err := open()
		if err == nil {
			defer source.Close()
			_, err = io.Copy(w, a.Console.Confirming(ctx, source))
		}
		w.CloseWithError(err)
	}()
	return &stream{r, &a.Watchdog}
}

func standardInput(ctx context.Context, a *account.Account) *stream {
	return newStream(ctx, a, func() (io.ReadCloser, error) { return io.NopCloser(a.Console.Stdin), nil })
}

func (s *stream) Read(p []byte) (int, error) {
	resume := s.watchdog.Pause()
	defer resume()
	return s.pipe.Read(p)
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
		return errors.New("standard input is binary data, not text; post it as a file, with sotto post GROUP - --name NAME")
	case console.ErrInterrupted:
		return err
	}
	return fmt.Errorf("cannot read standard input: %w", err)
}

// checkOmitted returns an error if r has left something out.
func checkOmitted(r *output.Reader) error {
	if r.Omitted() == 0 {
		return nil
	}
	return fmt.Errorf("%w: lines of binary data that were left out: %d; to post all of it as a file, use sotto post GROUP - --name NAME",
		console.ErrIncomplete, r.Omitted())
}

// A lineQueue holds the lines that have been read and not yet posted.
type lineQueue struct {
	slots chan string // an empty one only takes room
	err   error       // set before slots is closed
}

// queueLines reads the lines of r in the background, except for blank ones. If r ends or fails before the first, it calls abandon.
func queueLines(ctx context.Context, r *output.Reader, abandon context.CancelCauseFunc) *lineQueue {
	q := &lineQueue{slots: make(chan string, queueSlots)}
	go func() {
		count, err := q.fill(ctx, r)
		switch {
		case err != io.EOF:
			q.err = explainInput(err)
		case count > 0:
			q.err = checkOmitted(r)
		case r.Omitted() > 0:
			q.err = explainInput(output.ErrBinary)
		default:
			q.err = errNoInput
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
