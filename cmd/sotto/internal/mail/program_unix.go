//go:build unix

package mail

import (
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
)

// runWithChildren is cmd.Run, but the end of the command's context also stops the processes that the command has started.
//
// With a controlling terminal, the command stays in our process group. Ctrl-C reaches all of that, and another group could
// not read from the terminal.
func runWithChildren(con *console.Console, cmd *exec.Cmd) error {
	if hasControllingTerminal() {
		return cmd.Run()
	}

	// No signal for our group reaches the new one, so we must live to end it. timeout(1), for one, signals us twice.
	restore := con.IgnoreSecondInterrupt()
	defer restore()

	var deadline time.Time
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error {
		deadline = time.Now().Add(programGrace)
		return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM)
	}
	err := cmd.Run()
	if !deadline.IsZero() {
		awaitGroup(cmd.Process.Pid, deadline)
	}
	return err
}

// awaitGroup waits until a process group is empty, and kills what is left of it at the deadline. Its leader must have been
// waited for.
func awaitGroup(group int, deadline time.Time) {
	for time.Now().Before(deadline) {
		// As the first process of a container, we inherit orphans, which stay in the group until we reap them.
		if pid, _ := syscall.Wait4(-group, nil, syscall.WNOHANG, nil); pid > 0 {
			continue
		}
		if syscall.Kill(-group, 0) != nil {
			return
		}
		time.Sleep(account.PollInterval)
	}
	_ = syscall.Kill(-group, syscall.SIGKILL)
}

func hasControllingTerminal() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	_ = tty.Close()
	return true
}
