// Package names checks the names of segments and folders, before a store makes paths or keys of them.
package names

import (
	"fmt"
	"strings"
)

// Valid reports whether s is one or more elements of the characters 0-9 and a-z, separated by slashes.
func Valid(s string) bool {
	for element := range strings.SplitSeq(s, "/") {
		if element == "" || strings.ContainsFunc(element, func(r rune) bool { return (r < '0' || r > '9') && (r < 'a' || r > 'z') }) {
			return false
		}
	}
	return true
}

// CheckFolder returns an error unless folder is valid.
func CheckFolder(folder string) error {
	if !Valid(folder) {
		return fmt.Errorf("blob: invalid folder %q: use elements of 0-9 and a-z, separated by slashes", folder)
	}
	return nil
}

// Check returns an error unless every name is valid and has a folder.
func Check(names ...string) error {
	for _, name := range names {
		if !Valid(name) || !strings.Contains(name, "/") {
			return fmt.Errorf("blob: invalid name %q: use two or more elements of 0-9 and a-z, separated by slashes", name)
		}
	}
	return nil
}
