//go:build !linux

package archive

import (
	"errors"
	"os"
)

const canSyncFS = false

func syncFS(*os.File) error { return errors.ErrUnsupported }

func startWriteback(*os.File, int64, int64) {}

func renameNew(root *os.Root, from, to string) error { return renameIfMissing(root, from, to) }
