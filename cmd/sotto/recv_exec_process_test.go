//go:build long && unix

package main

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
)

// A jobQueue is an identity for which one letter waits at a relay.
type jobQueue struct {
	t       *testing.T
	env     environment
	address string
	relay   *running
}

func newJobQueue(t *testing.T) *jobQueue {
	home(t)
	identity, address := person(t)
	relay := runRelay(t)
	q := &jobQueue{t, environment{"SOTTO_RELAY": relay.url, "SOTTO_IDENTITY": identity}, address, relay}
	startIn(t, q.env, "send", address, "-m", "job").exits(0)
	return q
}

// process returns recv --exec with a home directory of its own, not started.
func (q *jobQueue) process(script string, flags ...string) *exec.Cmd {
	env := []string{"PATH=" + os.Getenv("PATH"), "SOTTO_IDLE=600ms"}
	for name, value := range q.env {
		env = append(env, name+"="+value)
	}
	args := append(append([]string{"recv"}, flags...), "--exec", "--", "sh", "-c", script)
	return process(q.t, q.t.TempDir(), env, args...)
}

// A service is recv --exec as a process in a session of its own.
type service struct {
	*exec.Cmd
	t      *testing.T
	output *bufio.Reader // ends when all processes that have inherited it have ended
	input  *os.File      // is the script's descriptor 3, and is closed at the end of the test
}

// start returns when the script has printed "started".
func (q *jobQueue) start(script string, flags ...string) *service {
	return q.startOn(nil, script, flags...)
}

// startOn is like start, but makes tty the controlling terminal, unless tty is nil.
func (q *jobQueue) startOn(tty *os.File, script string, flags ...string) *service {
	t := q.t
	output, stdout, err := os.Pipe()
	require.NoError(t, err)
	defer stdout.Close()
	extra, input, err := os.Pipe()
	require.NoError(t, err)
	defer extra.Close()

	s := &service{Cmd: q.process(script, flags...), t: t, output: bufio.NewReader(output), input: input}
	s.Stdout, s.Stderr = stdout, nil
	s.ExtraFiles = []*os.File{extra}
	s.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if tty != nil {
		s.Stdin = tty
		s.SysProcAttr.Setctty = true
	}
	require.NoError(t, output.SetReadDeadline(time.Now().Add(wait)))
	require.NoError(t, s.Start())
	t.Cleanup(func() {
		_ = input.Close()
		_ = output.Close()
		_ = s.Wait()
	})
	s.prints("started")
	return s
}

func (s *service) prints(want string) {
	s.t.Helper()
	line, err := s.output.ReadString('\n')
	require.NoError(s.t, err)
	require.Equal(s.t, want+"\n", line)
}

// rest lets the commands go on that wait for their input, and returns what they print.
func (s *service) rest() string {
	s.t.Helper()
	require.NoError(s.t, s.input.Close())
	rest, err := io.ReadAll(s.output)
	require.NoError(s.t, err)
	return string(rest)
}

func TestExecInterruptsTheScriptsCommand(t *testing.T) {
	t.Parallel()
	q := newJobQueue(t)
	const command = `trap 'sleep 0.2; echo stopped; exit' TERM; echo started; read -r line <&3; echo survived`
	s := q.start("("+command+"); echo next", "--follow")
	require.NoError(t, s.Process.Signal(syscall.SIGTERM))
	require.NoError(t, s.Wait())
	assert.Equal(t, "stopped\n", s.rest(), "the command has time to clean up, although its shell has exited")
	assert.Contains(t, succeeds(t, q.env, "recv", idle).out, "job")
}

func TestExecKillsWhatIgnoresTheInterruption(t *testing.T) {
	t.Parallel()
	const script = `trap 'echo stopped; exit 1' TERM; (trap '' TERM; echo started; read -r line <&3; echo survived) & wait`
	s := newJobQueue(t).start(script, "--follow")
	require.NoError(t, s.Process.Signal(syscall.SIGTERM))
	s.prints("stopped")
	require.NoError(t, s.Process.Signal(syscall.SIGTERM)) // timeout(1) signals its child, and then its group
	assert.NoError(t, s.Wait())
	assert.Empty(t, s.rest())
}

func TestExecLeavesADaemonAlone(t *testing.T) {
	t.Parallel()
	q := newJobQueue(t)
	s := q.start(`(echo started; read -r line <&3; echo survived) &`)
	require.NoError(t, s.Wait())
	succeeds(t, q.env, "recv", idle, "--exec", "cat") // the daemon has not inherited the lock
	assert.Equal(t, "survived\n", s.rest())
}

func TestExecLockEndsWithItsProcess(t *testing.T) {
	t.Parallel()
	q := newJobQueue(t)
	s := q.start(`echo started; read -r line <&3`)
	assert.Contains(t, startIn(t, q.env, "recv", idle, "--exec", "cat").exits(cli.ExitFailed).errOut, "is already running")
	require.NoError(t, s.Process.Kill())
	require.Error(t, s.Wait())
	assert.Contains(t, succeeds(t, q.env, "recv", idle, "--exec", "cat").out, "job")
}

func TestExecLetsTheProgramUseTheTerminal(t *testing.T) {
	t.Parallel()
	q := newJobQueue(t)
	keyboard, tty, err := pty.Open()
	require.NoError(t, err)
	defer keyboard.Close()
	defer tty.Close()
	_, err = io.WriteString(keyboard, "yes\n")
	require.NoError(t, err)

	// In the background, reading would stop the shell. With that signal ignored, it fails instead.
	cmd := q.process(`trap '' TTIN; read -r answer </dev/tty && echo "$answer"`)
	cmd.Stdin = tty
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	out, err := cmd.Output()
	require.NoError(t, err, "%s", cmd.Stderr)
	assert.Equal(t, "yes\n", string(out))
}
