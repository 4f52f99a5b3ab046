package terminal

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
	"unicode/utf8"

	"golang.org/x/term"
)

const (
	ctrlD     = 0x04
	ctrlU     = 0x15
	backspace = 0x7f

	// pastePause is the silence that ends a pasted text. Lines that were left unread would go to the shell.
	pastePause = 200 * time.Millisecond
)

// ReadHidden reads a secret from a terminal without showing it, and restores the terminal before it returns.
//
// It calls prompt with the text so far: first with none, and then after each line or pasted text. It writes the result to
// out and reads on, or returns if that is empty. An empty line and Ctrl-D end the text too. The error is context.Canceled
// after Ctrl-C or a signal to terminate.
//
// Reading a terminal cannot be cancelled, so the program must read from rest instead of in afterwards.
func ReadHidden(
	ctx context.Context, in *os.File, out io.Writer, prompt func(text string) string,
) (text string, rest io.Reader, err error) {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	defer stop()
	fd := int(in.Fd())
	before, err := term.MakeRaw(fd)
	if err != nil {
		return "", in, err
	}
	defer func() { _ = term.Restore(fd, before) }()

	h := &hiddenInput{keys: make(chan byte)}
	go h.readKeys(in)
	for err == nil {
		question := prompt(string(h.text))
		if question == "" {
			break
		}
		_, _ = io.WriteString(out, question)
		err = h.readEntry(ctx)
		_, _ = io.WriteString(out, "\r\n")
	}
	if err != nil && err != io.EOF {
		return "", h, err
	}
	return string(h.text), h, nil
}

type hiddenInput struct {
	keys      chan byte // closed at the end of the input
	text      []byte
	lineStart int // in text
}

func (h *hiddenInput) readKeys(in io.Reader) {
	defer close(h.keys)
	buffered := bufio.NewReader(in)
	for {
		key, err := buffered.ReadByte()
		if err != nil {
			return
		}
		h.keys <- key
	}
}

// readEntry adds keys to the text until there has been a line break, and then a pause. It returns io.EOF if the user has
// nothing more to enter.
func (h *hiddenInput) readEntry(ctx context.Context) error {
	var pause <-chan time.Time
	isEmpty := h.lineStart == len(h.text)
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-pause:
			if isEmpty {
				return io.EOF
			}
			return nil
		case key, isOpen := <-h.keys:
			if !isOpen || key == ctrlD {
				return io.EOF
			}
			if key == ctrlC {
				return context.Canceled
			}
			h.edit(key)
			isBreak := key == '\r' || key == '\n'
			isEmpty = isEmpty && isBreak
			if isBreak || pause != nil {
				pause = time.After(pastePause)
			}
		}
	}
}

func (h *hiddenInput) edit(key byte) {
	switch key {
	case '\r', '\n':
		h.text = append(h.text, '\n')
		h.lineStart = len(h.text)
	case backspace, '\b':
		_, size := utf8.DecodeLastRune(h.text[h.lineStart:])
		h.text = h.text[:len(h.text)-size]
	case ctrlU:
		h.text = h.text[:h.lineStart]
	default:
		h.text = append(h.text, key)
	}
}

// Read returns what is typed after the secret.
func (h *hiddenInput) Read(p []byte) (int, error) {
	key, isOpen := <-h.keys
	if !isOpen {
		return 0, io.EOF
	}
	return copy(p, []byte{key}), nil
}
