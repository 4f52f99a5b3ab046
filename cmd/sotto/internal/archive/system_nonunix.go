//go:build !(linux || darwin || freebsd)

package archive

import (
	"io/fs"
	"os"

	"github.com/sotto-relay/sotto/internal/files"
)

func nextData(_ *os.File, from, limit int64) (start, end int64) { return from, limit }

func syncFile(f *os.File) error { return files.Sync(f) }

// isSparse is false, since Windows makes holes only on request.
func isSparse(fs.FileInfo) bool { return false }

func sameOwner(fs.FileInfo, fs.FileInfo) bool { return true }
