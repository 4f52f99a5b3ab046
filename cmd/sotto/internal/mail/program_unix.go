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

// killTime is how long processes get SIGKILL, in case they were just starting others. One that hangs in the kernel takes longer.
const killTime = time.Second

// runWithChildren is cmd.Run, but an interruption or the end of ctx, which is the command's, also stops the processes that
// the command has started.
//
// With a controlling terminal, the command stays in our process group, because another group could not read from the terminal.
func runWithChildren(ctx context.Context, con *console.Console, cmd *exec.Cmd) error {
	// We must live to end the command. timeout(1), for one, signals us twice, and a signal may also end the reader of our log.
	restore := con.IgnoreSecondInterrupt()
	defer restore()
	if con.OwnsProcess() {
		brokenPipes := make(chan os.Signal, 1)
		signal.Notify(brokenPipes, syscall.SIGPIPE)
		defer signal.Stop(brokenPipes)
	}

	runtime.LockOSThread() // Linux tells the command when the thread that has started it ends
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
	group := j.cmd.Process.Pid // if the program leads one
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

// kill does not signal a process that has got the program's ID after its end.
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
