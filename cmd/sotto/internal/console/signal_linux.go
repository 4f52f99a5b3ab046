package console

import (
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"
)

// awaitSignalHandlers returns when the runtime has handled the signals that were sent to the process
// or its group before the call. On a busy machine, the thread that has taken a signal may not run for
// a long time, so this sends a harmless signal along the same way and waits for that.
func awaitSignalHandlers() {
	time.Sleep(5 * time.Millisecond) // for senders such as systemd, which signal one process after another

	// The kernel holds its task list lock while it signals the members of a group. This call waits for
	// that lock, and then fails because there is no such process.
	_ = syscall.Setpgid(-1, 1)

	const marker = syscall.SIGWINCH
	handled := make(chan os.Signal, 1)
	signal.Notify(handled, marker)
	defer signal.Stop(handled)
	await := func(sendErr error) bool {
		if sendErr != nil { // the thread has exited
			return true
		}
		select {
		case <-handled:
			return true
		case <-time.After(2 * time.Second): // the parent process has left the marker blocked
			return false
		}
	}

	// Pending signals are taken in the order of their numbers, so after this marker, some thread has taken
	// SIGHUP, SIGINT and SIGTERM. That thread handles its own marker only when their handler has returned.
	pid := os.Getpid()
	if !await(syscall.Kill(pid, marker)) {
		return
	}
	threads, _ := os.ReadDir("/proc/self/task") // without /proc, the first marker has to do
	for _, thread := range threads {
		if id, err := strconv.Atoi(thread.Name()); err == nil && !await(syscall.Tgkill(pid, id, marker)) {
			return
		}
	}
}
