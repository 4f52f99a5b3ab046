//go:build !(linux || darwin || freebsd || windows)

package files

// FreeSpace does not know the free space on this system.
func FreeSpace(string) (bytes int64, known bool) { return 0, false }
