package disk

import "syscall"

// scarcityErrors report a lack of disk space or file handles. Windows never returns the POSIX
// numbers that package syscall defines for it, but a file system in Go may.
var scarcityErrors = []error{
	syscall.Errno(4),    // ERROR_TOO_MANY_OPEN_FILES
	syscall.Errno(39),   // ERROR_HANDLE_DISK_FULL
	syscall.Errno(112),  // ERROR_DISK_FULL
	syscall.Errno(1295), // ERROR_DISK_QUOTA_EXCEEDED
	syscall.ENOSPC, syscall.EDQUOT, syscall.EMFILE, syscall.ENFILE,
}
