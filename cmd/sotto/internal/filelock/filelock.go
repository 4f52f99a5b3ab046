// Package filelock provides locks between processes, which end with the process that holds them.
package filelock

import "github.com/gofrs/flock"

// A Lock is the lock on one file.
type Lock = flock.Flock

// New returns the lock on a file, which is created when it is first locked.
func New(path string) *Lock { return flock.New(path) }
