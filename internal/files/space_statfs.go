//go:build linux || darwin || freebsd

package files

import (
	"os"
	"syscall"
)

// FreeSpace returns how many bytes can be written in dir, if its file system says so.
func FreeSpace(dir string) (bytes int64, known bool) {
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) != nil || fs.Blocks == 0 {
		return 0, false
	}
	blocks := float64(fs.Bavail)
	if os.Geteuid() == 0 { // it may use the reserve
		blocks = float64(fs.Bfree)
	}
	return int64(min(blocks*float64(fs.Bsize), 1<<62)), true
}
