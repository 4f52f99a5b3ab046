// Package filelock provides locks between processes, which end with the process that holds them.
package filelock

import (
	"github.com/gofrs/flock"

	"github.com/sotto-relay/sotto/internal/files"
)

// A Lock is the lock on one file.
type Lock = flock.Flock

// New returns the lock on a file, which is created if it is missing.
func New(path string) *Lock {
	files.PrepareLock(path)
	return flock.New(path)
}
