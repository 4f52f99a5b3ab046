//go:build long

package main

import (
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// slowWork is a command that takes a while to stop. It goes on when the test calls service.rest.
const slowWork = `sh -c 'trap "trap \"\" TERM; sleep 0.2; echo stopped; exit" TERM; trap "" HUP INT
	echo started; read -r line <&3; echo survived'`

func openTerminal(t *testing.T) (keyboard, tty *os.File) {
	keyboard, tty, err := pty.Open()
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = keyboard.Close()
		_ = tty.Close()
	})
	return keyboard, tty
}

func TestNoPartOfAJobOutlivesRecv(t *testing.T) {
	t.Parallel()
	scripts := map[string]string{
		"child":   slowWork + "; echo next",
		"timeout": "timeout 60 " + slowWork + "; echo next",
		"orphan":  "(setsid " + slowWork + " &); read -r line <&3",
	}
	signal := func(sig os.Signal) func(*service, *os.File) error {
		return func(s *service, _ *os.File) error { return s.Process.Signal(sig) }
	}
	for _, end := range []struct {
		name        string
		hasTerminal bool
		cause       func(s *service, keyboard *os.File) error
	}{
		{"SIGTERM", false, signal(syscall.SIGTERM)},
		{"SIGHUP", false, signal(syscall.SIGHUP)},
		{"SIGTERM in a terminal", true, signal(syscall.SIGTERM)},
		{"closed terminal", true, func(_ *service, keyboard *os.File) error { return keyboard.Close() }},
		{"Ctrl-C", true, func(_ *service, keyboard *os.File) error {
			_, err := io.WriteString(keyboard, "\x03")
			return err
		}},
	} {
		for name, script := range scripts {
			t.Run(end.name+"/"+name, func(t *testing.T) {
				t.Parallel()
				var keyboard, tty *os.File
				if end.hasTerminal {
					keyboard, tty = openTerminal(t)
				}
				q := newJobQueue(t)
				s := q.startOn(tty, script, "--follow")
				require.NoError(t, end.cause(s, keyboard))
				assert.NoError(t, s.Wait())
				assert.Equal(t, "stopped\n", s.rest())
				assert.Contains(t, succeeds(t, q.env, "recv", idle).out, "job")
			})
		}
	}
}

// Ctrl-C reaches the script directly, and ends it before the worker has any reason to stop it.
func TestWorkerStopsTheRestOfAnInterruptedJob(t *testing.T) {
	t.Parallel()
	keyboard, tty := openTerminal(t)
	s := newJobQueue(t).startOn(tty, slowWork+" & wait", "--pool")
	_, err := io.WriteString(keyboard, "\x03")
	require.NoError(t, err)
	require.NoError(t, s.Wait())
	assert.Equal(t, "stopped\n", s.rest())
}

func TestExecKillsAnOrphanThatIgnoresTheInterruption(t *testing.T) {
	t.Parallel()
	const script = `(setsid sh -c 'trap "" TERM; echo started; read -r line <&3; echo survived' &); read -r line <&3`
	s := newJobQueue(t).start(script, "--follow")
	require.NoError(t, s.Process.Signal(syscall.SIGTERM))
	require.NoError(t, s.Wait())
	assert.Empty(t, s.rest())
}

func TestExecSignalsTheProgramWhenItIsKilled(t *testing.T) {
	t.Parallel()
	s := newJobQueue(t).start("exec " + slowWork)
	require.NoError(t, s.Process.Kill())
	require.Error(t, s.Wait())
	assert.Equal(t, "stopped\n", s.rest())
}

func TestExecSparesTheDaemonOfAnEarlierJob(t *testing.T) {
	t.Parallel()
	q := newJobQueue(t)
	s := q.start(`if grep -q '"job"'; then `+slowWork+` & else echo second; read -r line <&3; fi`, "--follow")
	succeeds(t, q.env, "send", q.address, "-m", "next")
	s.prints("second")
	require.NoError(t, s.Process.Signal(syscall.SIGTERM))
	require.NoError(t, s.Wait())
	assert.Equal(t, "survived\n", s.rest())
}

// If the daemon stayed a zombie, a script that waits for its end would wait forever.
func TestExecReapsOrphans(t *testing.T) {
	t.Parallel()
	s := newJobQueue(t).start(`echo started; (true & echo $!); read -r line <&3`)
	line, err := s.output.ReadString('\n')
	require.NoError(t, err)
	orphan, err := strconv.Atoi(strings.TrimSpace(line))
	require.NoError(t, err)
	assert.Eventually(t, func() bool { return syscall.Kill(orphan, 0) != nil }, wait, 5*time.Millisecond)
	assert.Empty(t, s.rest())
}
