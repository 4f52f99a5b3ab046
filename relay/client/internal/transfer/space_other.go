//go:build !(linux || darwin || freebsd)

package transfer

func systemFreeSpace(string) (bytes int64, known bool) { return 0, false }
