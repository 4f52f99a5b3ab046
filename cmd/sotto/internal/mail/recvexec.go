package mail

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client"
)

// programGrace is how long a program has between SIGTERM and being killed.
const programGrace = 10 * time.Second

var programBackoff = retry.Backoff{Min: time.Second, Max: 5 * time.Minute, Jitter: retry.NoJitter}

// The parts of a file are acknowledged before a program could see it, so a failure would not bring it back.
const errPartsWithExec = limitError("--exec takes only files that fit into one message; leave out that flag")

// A Program is what recv --exec runs for each letter.
type Program struct {
	Name string
	Args []string
	Env  []string // all of its environment
}

// run runs the program with a line of JSON as its input, and returns nil if it has exited with 0.
func (p *Program) run(ctx context.Context, con *console.Console, rec *record) error {
	var line bytes.Buffer
	err := console.WriteJSON(&line, rec)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, p.Name, p.Args...)
	cmd.Env = p.Env
	cmd.Stdin = &line
	cmd.Stdout = con.RawStdout
	cmd.Stderr = con.RawStderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = programGrace
	err = runWithChildren(ctx, con, cmd)
	if cmd.ProcessState != nil && cmd.ProcessState.Success() { // even if it was interrupted, or has not read its input
		return nil
	}
	return explainScript(cmd, err)
}

// explainScript adds a remedy to the error of a command, if its first line has kept it from starting.
func explainScript(cmd *exec.Cmd, err error) error {
	const notFound = 127 // the exit code of env in "#!/usr/bin/env NAME"
	cannotStart := errors.Is(err, syscall.ENOEXEC) || errors.Is(err, fs.ErrNotExist)
	if !cannotStart && cmd.ProcessState.ExitCode() != notFound {
		return err
	}
	line, readErr := firstLine(cmd.Path)
	switch {
	case readErr != nil:
		return err
	case strings.HasPrefix(line, "#!") && strings.HasSuffix(line, "\r"):
		return fmt.Errorf("%w; the script has Windows line endings (CRLF), so convert them to LF, as with dos2unix", err)
	case !cannotStart:
		return err
	case strings.HasPrefix(line, "\uFEFF"):
		return fmt.Errorf("%w; the script begins with a byte order mark, so save it without one", err)
	case strings.HasPrefix(line, "#!"):
		return fmt.Errorf("%w; check the interpreter in its first line, %q", err, line)
	}
	return fmt.Errorf("%w; a script must begin with #! and the path of its interpreter", err)
}

// firstLine returns the beginning of a file, up to a line feed.
func firstLine(path string) (string, error) {
	const limit = 512
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	start, err := io.ReadAll(io.LimitReader(f, limit))
	line, _, _ := strings.Cut(string(start), "\n")
	return line, err
}

// runProgram passes a letter to the program. For a file, path is where it was saved.
func (r *receiver) runProgram(ctx context.Context, l *client.Letter, path string) error {
	rec := recordOf(r.Book, l, path)
	rec.Attempt = l.Attempt
	err := r.Exec.run(ctx, r.Console, rec)
	if err != nil && path != "" { // the next attempt saves it again
		_ = os.Remove(path)
	}
	return err
}

// execute calls runProgram, and returns the result for the client.
func (r *receiver) execute(l *client.Letter, path string) error {
	err := r.runProgram(r.interrupt, l, path)
	if err == nil {
		return nil
	}
	if r.Console.ConfirmEnd(r.interrupt) != nil { // Ctrl-C may reach the program first
		<-r.interrupt.Done()
		return console.ErrInterrupted
	}
	failure := fmt.Sprintf("the program has failed on message %x from %.8v (%v)", l.ID, l.From, err)
	if !r.Follow {
		r.Console.Warnf("%s; the relay keeps it and that sender's later ones", failure)
		r.failedSenders[l.From] = true
		return client.ErrLater
	}
	delay := programBackoff.Delay(l.Attempt - 1)
	r.Console.Warnf("%s; trying again in %s", failure, input.FormatDuration(delay))
	return client.RetryAfter(delay)
}
