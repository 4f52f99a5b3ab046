//go:build linux

package netns

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"unsafe"
)

func onMainThread() bool { return syscall.Gettid() == syscall.Getpid() }

// unshare moves the calling thread into a new network namespace.
func unshare() (thread int, err error) {
	return syscall.Gettid(), os.NewSyscallError("unshare", syscall.Unshare(syscall.CLONE_NEWNET))
}

// endWithThread has the kernel kill cmd when the thread that started it ends.
func endWithThread(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// openTAP creates an interface in the thread's namespace, which lasts until the file is closed.
func openTAP(name string) (*os.File, error) {
	// A file cannot be polled before it has an interface, which rules out os.Open.
	fd, err := syscall.Open("/dev/net/tun", syscall.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("opening /dev/net/tun: %w", err)
	}
	request := struct { // struct ifreq
		name  [syscall.IFNAMSIZ]byte
		flags uint16
		_     [22]byte
	}{flags: syscall.IFF_TAP | syscall.IFF_NO_PI}
	copy(request.name[:], name)
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, uintptr(fd), syscall.TUNSETIFF, uintptr(unsafe.Pointer(&request))); errno != 0 {
		_ = syscall.Close(fd)
		return nil, fmt.Errorf("creating the TAP device %s: %w", name, errno)
	}
	return os.NewFile(uintptr(fd), name), nil
}
