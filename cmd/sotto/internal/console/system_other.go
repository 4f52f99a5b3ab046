//go:build !windows

package console

import "io/fs"

func startedByPowerShell() bool { return false }

func hasHiddenAttribute(fs.DirEntry) bool { return false }
