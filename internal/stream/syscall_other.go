//go:build unix && (!linux || race)

package stream

import "syscall"

// writeSocket uses the wrapper, which alone tells the race detector that a write precedes its read.
func writeSocket(fd uintptr, b []byte) (int, error) { return syscall.Write(int(fd), b) }
