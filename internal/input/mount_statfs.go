//go:build linux || darwin || freebsd

package input

import "syscall"

// IsOnReadOnlyMount reports whether a file is on a file system that is mounted read-only, where nobody can change its mode.
func IsOnReadOnlyMount(path string) bool {
	const readOnly = 1 // ST_RDONLY or MNT_RDONLY
	var stat syscall.Statfs_t
	return syscall.Statfs(path, &stat) == nil && stat.Flags&readOnly != 0
}
