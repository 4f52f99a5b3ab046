// Package console is the program's access to its process: the standard streams, the environment
// and the configuration directory. It also makes untrusted text safe to print, and removes secrets
// from messages. Commands use a Console instead of package os, so that tests can run many at once.
package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/terminal"
	"github.com/sotto-relay/sotto/transport"
)

// A Console is what one run of the program uses of its process. Stdout and Stderr are safe for
// concurrent use.
type Console struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	RawStdout      io.Writer // Stdout without its lock, for the line editor and for connect
	RawStderr      io.Writer // Stderr without its lock, for other programs to inherit
	StdoutFile     *os.File  // nil unless Stdout is a regular file
	IsTerminal     bool      // Stderr is a terminal
	MayBeRaw       bool      // another program, such as ssh, may put that terminal in raw mode

	LookupEnv     func(string) (string, bool)
	UserConfigDir func() (string, error)
	Dial          transport.Dialer // if not nil, it replaces the network for accounts in tests

	// SecondInterrupt is cancelled by a signal that would have ended the process, but for IgnoreSecondInterrupt.
	SecondInterrupt context.Context

	status    statusLine
	isMuted   atomic.Bool
	signals   chan os.Signal         // read by UntilInterrupt
	mustLive  atomic.Bool            // see IgnoreSecondInterrupt
	question  atomic.Pointer[string] // on Stderr, and not yet answered
	signalled chan os.Signal         // keeps the first signal to stop, and is never read; nil without UntilInterrupt
}

// New returns a Console with these streams, and the environment of the process.
func New(stdin io.Reader, stdout, stderr io.Writer) *Console {
	c := &Console{
		Stdin: stdin, Stdout: &syncWriter{w: stdout}, Stderr: &syncWriter{w: stderr},
		RawStdout: stdout, RawStderr: stderr, StdoutFile: regularFile(stdout), IsTerminal: terminal.Is(stderr),
		LookupEnv: os.LookupEnv, UserConfigDir: os.UserConfigDir, SecondInterrupt: context.Background(),
		status: statusLine{terminal: stderr, isPlain: !terminal.EnableEscapes(stderr)},
	}
	if terminal.Is(stdout) {
		c.Stdout = &syncWriter{w: statusClearer{c, stdout}}
	}
	return c
}

var (
	// ErrInterrupted is the error of a command that a signal has ended before it was done.
	ErrInterrupted = errors.New("interrupted")

	// ErrIncomplete is wrapped by the error of a transfer that has ended without some of its entries.
	ErrIncomplete = errors.New("incomplete")

	// ErrOutputClosed ends the program without a message, as SIGPIPE would. The reader of its
	// output, such as ssh or head, has left on purpose.
	ErrOutputClosed = errors.New("standard output is closed")
)

// IsBrokenPipe reports whether a write has failed because the pipe has no reader any more.
func IsBrokenPipe(err error) bool {
	const brokenPipe, noData = syscall.Errno(109), syscall.Errno(232) // of Windows
	if runtime.GOOS == "windows" && (errors.Is(err, brokenPipe) || errors.Is(err, noData)) {
		return true
	}
	return errors.Is(err, syscall.EPIPE)
}

// Warnf writes a line for the user to standard error. The arguments may contain untrusted text.
func (c *Console) Warnf(format string, args ...any) {
	if c.isMuted.Load() {
		return
	}
	c.ClearStatus()
	line := "sotto: " + Printable(input.MaskSecrets(fmt.Sprintf(format, args...)))
	if c.IsTerminal && c.MayBeRaw {
		line += "\r"
	}
	line += "\n"
	if question := c.question.Load(); question != nil {
		line = "\n" + line + *question
	}
	fmt.Fprint(c.Stderr, line)
}

// Mute drops warnings until unmute is called.
func (c *Console) Mute() (unmute func()) {
	c.isMuted.Store(true)
	return func() { c.isMuted.Store(false) }
}

// Ask writes a question to standard error. Warnf repeats it below each line until answered is called.
func (c *Console) Ask(question string) (answered func()) {
	c.question.Store(&question)
	fmt.Fprint(c.Stderr, question)
	return func() { c.question.Store(nil) }
}

// regularFile returns w if it is a regular file, and otherwise nil.
func regularFile(w io.Writer) *os.File {
	if f, ok := w.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return f
		}
	}
	return nil
}

// A syncWriter is safe for concurrent use.
type syncWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (s *syncWriter) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.w.Write(b)
}
