package account

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/files"
)

// IsUnwritable reports whether err means that a file is read-only or belongs to somebody else, as opposed to a fault.
func IsUnwritable(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS)
}

// WithRemedy adds advice to an error about one of the files that sotto keeps for the user, if there is any.
func WithRemedy(err error) error {
	switch path := files.LeftByRoot(err); {
	case path != "":
		return fmt.Errorf("%w; it belongs to root, probably because sotto was run with sudo; "+
			"take it back with sudo chown -hR %d %s",
			err, os.Geteuid(), console.ShellWord(path))
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w; the folder is read-only here, so allow writing to it "+
			"(in a systemd unit, with ReadWritePaths=)", err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w; check the permissions", err)
	case files.IsDiskFull(err):
		return fmt.Errorf("%w; check the free space", err)
	}
	return err
}
