package terminal

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/term"
)

// An Editor reads lines from a terminal with editing and history, and prints output above the line
// that is being typed. One goroutine may call Read; Write and Close may be called concurrently.
type Editor struct {
	device  *device
	lines   *term.Terminal
	unread  bytes.Buffer // the rest of the last line
	restore func()
}

// Edit puts the terminal into raw mode until Close. It returns nil unless in and out are both
// terminals that support editing; the caller then uses them directly.
//
// On Ctrl-C or a signal to terminate, the Editor calls interrupt and closes itself. Reading a
// terminal cannot be cancelled, so a program must not read from in afterwards.
func Edit(in io.Reader, out io.Writer, interrupt func()) *Editor {
	if !Is(in) || !EnableEscapes(out) {
		return nil
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	fd := int(in.(*os.File).Fd())
	before, err := term.MakeRaw(fd)
	if err != nil {
		signal.Stop(signals)
		return nil
	}
	d := &device{out: out.(*os.File), keys: make(chan byte, typeAhead), closed: make(chan struct{})}
	e := &Editor{device: d, lines: term.NewTerminal(d, "> ")}
	d.onKey = e.resize
	e.restore = sync.OnceFunc(func() {
		close(d.closed)
		_ = term.Restore(fd, before)
		signal.Stop(signals)
		e.lines.SetPrompt("") // waits for drawing in progress
		_, _ = io.WriteString(out, "\r\x1b[K")
	})
	stop := func() {
		interrupt()
		e.Close()
	}
	go d.readKeys(in, stop)
	go func() {
		select {
		case <-signals:
			stop()
		case <-d.closed:
		}
	}()
	return e
}

// Is reports whether a reader or writer is a terminal.
func Is(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Columns returns the current width of a terminal, or 80 if that is unknown.
func Columns(stream any) int {
	if f, ok := stream.(*os.File); ok {
		if width, _, err := term.GetSize(int(f.Fd())); err == nil && width > 0 {
			return width
		}
	}
	return 80
}

// Read returns the entered lines, each followed by "\n". Ctrl-D on an empty line closes the Editor
// and yields io.EOF.
func (e *Editor) Read(p []byte) (int, error) {
	if e.unread.Len() == 0 {
		line, err := e.lines.ReadLine()
		if err != nil && !errors.Is(err, term.ErrPasteIndicator) {
			e.Close()
			return 0, err
		}
		line = strings.ReplaceAll(line, string(invalidByte), "\xff") // so that the caller can refuse the line
		e.unread.WriteString(line + "\n")
	}
	return e.unread.Read(p)
}

// Write prints whole lines. It keeps working after Close.
func (e *Editor) Write(p []byte) (int, error) {
	e.resize()
	n, err := e.lines.Write(p)
	if errors.Is(err, os.ErrClosed) {
		e.Close() // waits until the terminal is restored
		rest, err := e.device.out.Write(p[n:])
		return n + rest, err
	}
	return n, err
}

// Close restores the terminal and removes the prompt. It may be called more than once.
func (e *Editor) Close() { e.restore() }

// resize is called before drawing, which unlike SIGWINCH works on every platform.
func (e *Editor) resize() {
	if width, height, err := term.GetSize(int(e.device.out.Fd())); err == nil && width > 0 {
		_ = e.lines.SetSize(width, height)
	}
}
