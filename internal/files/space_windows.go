package files

import (
	"path/filepath"
	"syscall"
	"unsafe"
)

// Package x/sys has this function too, but the client does not link that module.
var getDiskFreeSpaceEx = syscall.NewLazyDLL("kernel32.dll").NewProc("GetDiskFreeSpaceExW")

// FreeSpace returns how many bytes can be written in dir, within the user's quota, if its file system says so.
func FreeSpace(dir string) (bytes int64, known bool) {
	absolute, err := filepath.Abs(dir)
	if err != nil {
		return 0, false
	}
	if last := absolute[len(absolute)-1]; last != '\\' {
		absolute += `\` // which the name of a network share requires
	}
	path, err := syscall.UTF16PtrFromString(absolute)
	if err != nil {
		return 0, false
	}
	var free, total uint64
	succeeded, _, _ := getDiskFreeSpaceEx.Call(
		uintptr(unsafe.Pointer(path)), uintptr(unsafe.Pointer(&free)), uintptr(unsafe.Pointer(&total)), 0)
	if succeeded == 0 || total == 0 {
		return 0, false
	}
	return int64(min(free, 1<<62)), true
}
