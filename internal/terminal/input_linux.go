package terminal

import (
	"os"

	"golang.org/x/sys/unix"
)

func peekPipe(f *os.File) InputState {
	conn, err := f.SyscallConn()
	if err != nil {
		return NoInput
	}
	state := PossibleInput
	_ = conn.Control(func(fd uintptr) {
		events := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		_, _ = unix.Poll(events, 0)
		waiting, _ := unix.IoctlGetInt(int(fd), unix.TIOCINQ)
		if waiting > 0 {
			state = WaitingInput
		} else if events[0].Revents&unix.POLLHUP != 0 {
			state = NoInput
		}
	})
	return state
}
