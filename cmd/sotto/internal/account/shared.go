package account

import (
	"fmt"
	"os"

	"github.com/sotto-relay/sotto/internal/files"
)

// sharedSuffix is appended to the name of an identity file to name the file whose presence says that other devices use the
// identity too. It is not in the state directory, since an identity need not have one.
const sharedSuffix = ".shared"

const sharedContent = "sotto shared identity v1\nOther devices use this identity too. See sotto device shared --help.\n"

// IsShared reports whether other devices use the account's identity too. One without a file is a copy, so they do.
func (a *Account) IsShared() bool {
	if a.Temporary {
		return false
	}
	if a.Identity != nil {
		return true
	}
	file, err := IdentityPath(a.Console, a.IdentityFile)
	return err == nil && exists(file+sharedSuffix)
}

// OtherDeviceRemedy says what to do about mail that is sealed to a key that this device lacks.
func (a *Account) OtherDeviceRemedy() string {
	where := "both devices"
	if a.IsShared() {
		where = "that device"
	}
	return fmt.Sprintf("its key is in the identity's %s directory on another device. On %s, run sotto device shared on "+
		"unless it is on already, so that all devices can read your mail (without forward secrecy). "+
		"Then run sotto recv on that device. If that device is an application, start it with its option for a shared identity",
		StateSuffix, where)
}

// SetShared remembers whether other devices use the identity in a file.
func SetShared(file string, shared bool) (err error) {
	switch marker := file + sharedSuffix; {
	case shared == exists(marker):
	case shared:
		err = files.WriteAtomic(marker, []byte(sharedContent))
	default:
		err = os.Remove(marker)
	}
	if err != nil {
		return fmt.Errorf("cannot remember whether the identity is shared: %w", WithRemedy(err))
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
