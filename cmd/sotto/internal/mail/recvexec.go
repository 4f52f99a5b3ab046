package mail

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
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
	err = cmd.Run()
	switch {
	case cmd.ProcessState != nil && cmd.ProcessState.Success(): // even if it was interrupted, or has not read its input
		return nil
	case errors.Is(err, syscall.ENOEXEC), errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w; a script must begin with #! and the path of its interpreter", err)
	}
	return err
}

// execute passes a letter to the program, and returns the result for the client. For a file, path is where it was saved.
func (r *receiver) execute(l *client.Letter, path string) error {
	rec := r.recordOf(l, path)
	rec.Attempt = l.Attempt
	err := r.Exec.run(r.interrupt, r.Console, rec)
	if err == nil {
		return nil
	}
	if path != "" { // the next attempt saves it again
		_ = os.Remove(path)
	}
	if r.Console.ConfirmEnd(r.interrupt) != nil { // Ctrl-C may reach the program first
		<-r.interrupt.Done()
		return console.ErrInterrupted
	}
	failure := fmt.Sprintf("%s has failed on message %x from %.8v (%v)", r.Exec.Name, l.ID, l.From, err)
	if !r.Follow {
		return errors.New(failure + "; the relay keeps it and the later ones for the next sotto recv")
	}
	delay := programBackoff.Delay(l.Attempt - 1)
	r.Console.Warnf("%s; trying again in %s", failure, input.FormatDuration(delay))
	return client.RetryAfter(delay)
}
