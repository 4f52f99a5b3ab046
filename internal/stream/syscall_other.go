//go:build unix && (!linux || race)

package stream

import "syscall"

// Only these wrappers tell the race detector that the buffer is used, and that a write precedes its read.

func readSocket(fd uintptr, b []byte) (int, error)  { return syscall.Read(int(fd), b) }
func writeSocket(fd uintptr, b []byte) (int, error) { return syscall.Write(int(fd), b) }
