//go:build unix

package mail

import (
	"context"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
)

// killTime is how long SIGKILL is repeated, in case the processes were just starting new ones. A process that hangs
// in the kernel can take longer to end.
const killTime = time.Second

// runWithChildren is like cmd.Run, but an interruption or the end of ctx also stops the processes that the command
// has started. ctx must be the context with which cmd was created.
//
// With a controlling terminal, the command stays in our process group, because another group could not read from the terminal.
func runWithChildren(ctx context.Context, con *console.Console, cmd *exec.Cmd) error {
	// This process must survive long enough to end the command. It may get a second signal, as from timeout(1), or a
	// SIGPIPE if a signal has also ended the reader of its log.
	restore := con.IgnoreSecondInterrupt()
	defer restore()
	if con.OwnsProcess() {
		brokenPipes := make(chan os.Signal, 1)
		signal.Notify(brokenPipes, syscall.SIGPIPE)
		defer signal.Stop(brokenPipes)
	}

	runtime.LockOSThread() // Linux signals the command when the thread that started it ends
	defer runtime.UnlockOSThread()

	j := newJob(con, cmd)
	var deadline time.Time
	terminate := func() error {
		deadline = time.Now().Add(programGrace)
		j.signal(syscall.SIGTERM)
		return nil
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !hasControllingTerminal()}
	cmd.Cancel = terminate
	err := j.start()
	if err != nil {
		return err
	}
	err = cmd.Wait()
	if err != nil && deadline.IsZero() && con.ConfirmEnd(ctx) != nil { // Ctrl-C may reach the command first
		_ = terminate()
	}
	if !deadline.IsZero() {
		j.repeatSignal(0, deadline)
		j.repeatSignal(syscall.SIGKILL, time.Now().Add(killTime))
	}
	return err
}

// signal signals each of the job's processes once, and reports whether there are any.
func (j *job) signal(sig syscall.Signal) (found bool) {
	group := j.cmd.Process.Pid // the ID of the program's process group, if it leads one
	j.withProcesses(func(pids []int) {
		found = syscall.Kill(-group, sig) == nil
		for _, pid := range pids {
			own, err := syscall.Getpgid(pid)
			if err == nil && own != group && j.kill(pid, sig) == nil {
				found = true
			}
		}
	})
	return found
}

// kill signals a process. If the program has ended and its ID has been reused, kill does not signal the new process.
func (j *job) kill(pid int, sig syscall.Signal) error {
	if pid == j.cmd.Process.Pid {
		return j.cmd.Process.Signal(sig)
	}
	return syscall.Kill(pid, sig)
}

// repeatSignal signals the job until its processes have ended, or the deadline has passed.
func (j *job) repeatSignal(sig syscall.Signal, deadline time.Time) {
	for j.signal(sig) && time.Now().Before(deadline) {
		time.Sleep(account.PollInterval)
	}
}

func hasControllingTerminal() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	_ = tty.Close()
	return true
}
