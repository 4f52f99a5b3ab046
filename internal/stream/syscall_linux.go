//go:build !race

package stream

import (
	"syscall"
	"unsafe"
)

// minRawBytes is the size from which a write bypasses the scheduler. The socket never blocks, but the
// scheduler would take a long write for one that does, and hand the processor to another thread. Smaller
// writes do not bypass it, because on a quiet relay that tripled the latency.
const minRawBytes = 4 << 10

func writeSocket(fd uintptr, b []byte) (int, error) {
	if len(b) < minRawBytes {
		return syscall.Write(int(fd), b)
	}
	n, _, errno := syscall.RawSyscall(syscall.SYS_WRITE, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
