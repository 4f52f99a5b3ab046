//go:build !race

package stream

import (
	"syscall"
	"unsafe"
)

// The sockets never block, so these calls do not involve the scheduler. It would hand the processor to
// another thread during a long write, which costs more than it gains.

func readSocket(fd uintptr, b []byte) (int, error)  { return transfer(syscall.SYS_READ, fd, b) }
func writeSocket(fd uintptr, b []byte) (int, error) { return transfer(syscall.SYS_WRITE, fd, b) }

func transfer(call, fd uintptr, b []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
