//go:build !linux

package files

import "os"

// SyncData is Sync on this system.
func SyncData(f *os.File) error { return Sync(f) }
