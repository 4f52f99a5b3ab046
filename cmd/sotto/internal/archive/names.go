package archive

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/sotto-relay/sotto/internal/files"
)

// localName changes only what this system can never store.
func localName(name string) string {
	if runtime.GOOS == "windows" {
		return files.PortableName(name)
	}
	return name
}

// createUnderAnyName calls create with name and then with ever plainer variants of it, until the file system
// accepts one. Its errors do not tell what it objects to: for a colon, drivers of exFAT return EINVAL or ENOENT.
// A name that is taken, as by one that differs only in case, gets a number.
func createUnderAnyName(name string, create func(name string) error) (_ string, err error) {
	const maxNumber = 1000
	for _, convert := range []func(string) string{localName, files.PortableName, shortName, plainName} {
		variant := convert(name)
		err = create(variant)
		for n, base := 2, variant; n <= maxNumber && errors.Is(err, fs.ErrExist); n++ {
			variant = files.NumberedName(base, n)
			err = create(variant)
		}
		if err == nil || files.IsDiskFull(err) {
			return variant, err
		}
	}
	return "", err
}

// shortName fits the limit of eCryptfs, 143 bytes, with room for a number.
func shortName(name string) string {
	const limit = 130
	name = files.PortableName(name)
	if len(name) <= limit {
		return name
	}
	ext := filepath.Ext(name)
	if len(ext) > limit/4 {
		ext = ""
	}
	return files.PortableName(strings.ToValidUTF8(name[:limit-len(ext)], "") + ext)
}

// plainName is short, in ASCII, and differs for different names.
func plainName(name string) string {
	ext := filepath.Ext(name)
	if len(ext) > 8 || strings.ContainsFunc(ext, func(r rune) bool { return r > 'z' }) {
		ext = ""
	}
	return files.PortableName(fmt.Sprintf("%.8x%s", sha256.Sum256([]byte(name)), ext))
}
