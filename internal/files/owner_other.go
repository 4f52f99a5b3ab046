//go:build !unix

package files

import (
	"io/fs"
	"os"
)

func ownerOf(fs.FileInfo) owner { return owner{} }

func openDir(path string) (*os.File, error) { return os.Open(path) }
