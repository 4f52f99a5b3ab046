package testenv

import (
	"errors"
	"io/fs"
	"os"
	"runtime"
	"syscall"
	"testing"
)

// Symlink creates a symbolic link. It skips the rest of the test on a Windows that makes none.
func Symlink(t testing.TB, target, link string) {
	t.Helper()
	const privilegeNotHeld = syscall.Errno(1314)
	err := os.Symlink(target, link)
	if runtime.GOOS == "windows" && errors.Is(err, privilegeNotHeld) {
		t.Skip("this user may not create symbolic links")
	}
	if err != nil {
		t.Fatal(err)
	}
	_, err = os.Lstat(link)
	if runtime.GOOS == "windows" && errors.Is(err, fs.ErrNotExist) {
		t.Skip("this system, probably Wine, only pretends to create symbolic links")
	}
}
