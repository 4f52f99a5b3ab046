//go:build !(linux || darwin || freebsd)

package archive

import (
	"io/fs"
	"os"

	"github.com/sotto-relay/sotto/internal/files"
)

func nextData(_ *os.File, from, limit int64) (start, end int64) { return from, limit }

func syncFile(f *os.File) error { return files.Sync(f) }

// roomOf returns the whole size, since Windows makes holes only on request.
func roomOf(info fs.FileInfo) int64 { return info.Size() }

func sameOwner(fs.FileInfo, fs.FileInfo) bool { return true }
