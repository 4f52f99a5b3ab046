package files

import (
	"io/fs"
	"os"
)

// OpenIn is root.OpenFile for a file of any size. On 32-bit Linux, the methods of os.Root can neither open
// a file of 2 GiB or more, nor let one grow to that size.
func OpenIn(root *os.Root, name string, flag int, perm fs.FileMode) (*os.File, error) {
	return root.OpenFile(name, flag|largeFile, perm)
}
