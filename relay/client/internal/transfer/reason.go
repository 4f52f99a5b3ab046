package transfer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
)

// A reason tells the other side why a transfer is about to be cancelled (spec native.md, "Files"). It is sent as the
// index in a Have control, whose transfer ID is the real ID with its bits inverted.
type reason uint32

const (
	reasonDiskFull reason = 1 + iota
	reasonUnwritable
	reasonLimit
	reasonTooMany
	reasonDamaged
	reasonStalled
	reasonChanged
)

var reasonErrors = map[reason]error{
	reasonDiskFull: ErrDiskFull, reasonUnwritable: ErrUnwritable, reasonLimit: ErrLimit,
	reasonTooMany: ErrTooMany, reasonDamaged: ErrDamaged, reasonStalled: ErrStalled, reasonChanged: ErrChanged,
}

// reasonOf returns what a sender may learn about an error of the receiver, or zero for nothing.
func reasonOf(err error) reason {
	for r := reasonDiskFull; r <= reasonStalled; r++ {
		if errors.Is(err, reasonErrors[r]) {
			return r
		}
	}
	switch {
	case files.IsDiskFull(err):
		return reasonDiskFull
	case errors.As(err, new(*fs.PathError)), errors.As(err, new(*os.LinkError)):
		return reasonUnwritable
	}
	return 0
}

// explain adds the reason to err, if it is a known one.
func (r reason) explain(err error) error {
	if why := reasonErrors[r]; why != nil {
		return fmt.Errorf("%w: %w", err, why)
	}
	return err
}

func (r reason) control(transfer [16]byte) filepart.Control {
	return filepart.Control{Transfer: inverted(transfer), Op: filepart.Have, Have: uint32(r)}
}

func inverted(id [16]byte) [16]byte {
	for i := range id {
		id[i] = ^id[i]
	}
	return id
}
