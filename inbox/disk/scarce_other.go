//go:build !windows

package disk

import "syscall"

// scarcityErrors report a lack of disk space or file descriptors.
var scarcityErrors = []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EMFILE, syscall.ENFILE}
