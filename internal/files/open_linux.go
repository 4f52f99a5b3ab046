package files

import "syscall"

const largeFile = syscall.O_LARGEFILE
