package input

import (
	"errors"
	"os"
	"runtime"
	"syscall"
	"time"
)

// Open is os.Open for a file that another process may be creating or replacing; see [RetryBusy]. Its error does not
// quote a secret that was given in place of the path.
func Open(path string) (f *os.File, err error) {
	err = RetryBusy(func() error {
		f, err = os.Open(path)
		return err
	})
	if failed, ok := errors.AsType[*os.PathError](err); ok {
		if IsSecretAsPath(path) {
			return nil, ErrSecretAsPath
		}
		failed.Path = ShowPath(path)
	}
	return f, err
}

// ReadRaw is os.ReadFile for a file that another process may be replacing; see [RetryBusy].
func ReadRaw(path string) (content []byte, err error) {
	err = RetryBusy(func() error {
		content, err = os.ReadFile(path)
		return err
	})
	return content, err
}

// RetryBusy calls op, and on Windows repeats it for two seconds while its file is in use. Windows
// neither replaces a file that is being read, nor opens one that is being replaced.
func RetryBusy(op func() error) error {
	const accessDenied, sharingViolation = syscall.Errno(5), syscall.Errno(32)
	for pause := time.Millisecond; ; pause *= 2 {
		err := op()
		busy := runtime.GOOS == "windows" && (errors.Is(err, accessDenied) || errors.Is(err, sharingViolation))
		if !busy || pause > time.Second {
			return err
		}
		time.Sleep(pause)
	}
}
