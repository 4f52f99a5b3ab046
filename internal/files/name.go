package files

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"unicode/utf8"
)

// maxBytes is how long a name may be for file systems.
const maxBytes = 255

// tarExt matches the extensions of a tar archive that is compressed, encrypted or both.
var tarExt = regexp.MustCompile(`(?i)\.tar(\.[a-z0-9]+){1,2}$`)

// NumberedName returns name as the n-th of its kind, from 1: "a (2).txt" or "a (2).tar.gz".
// It is not hidden, and no command takes it for a flag.
func NumberedName(name string, n int) string {
	if strings.HasPrefix(name, ".") || strings.HasPrefix(name, "-") {
		name = "_" + name
	}
	ext := cmp.Or(tarExt.FindString(name), filepath.Ext(name))
	if len(ext) > maxBytes/2 {
		ext = ""
	}
	stem, number := strings.TrimSuffix(name, ext), ""
	if n > 1 {
		number = fmt.Sprintf(" (%d)", n)
	}
	for len(stem)+len(number)+len(ext) > maxBytes {
		_, size := utf8.DecodeLastRuneInString(stem)
		stem = stem[:len(stem)-size]
	}
	return stem + number + ext
}
