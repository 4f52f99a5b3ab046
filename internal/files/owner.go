package files

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// This file keeps root from locking a user out, as under sudo -E. What root creates among a user's files is given to
// that user. The functions do nothing for other users, or where ownership cannot be changed.
//
// The user controls the names in their directories, and may turn any of them into a link at any time. So ownership
// changes only through the descriptor of a new file, and only after checking in which directory that really is.

// companionSuffixes are appended to the name of a file to name what belongs to it. The directory may be anybody's, like /tmp.
var companionSuffixes = []string{".state", ".shared", ".known_relays", ".transfers", ".links", ".lock"}

type owner struct{ uid, gid int }

// Give gives f, which the caller has just created, to the owner of the file that it replaces or accompanies, or else of its
// directory. Its final name is path, in the same directory.
//
// If content was copied from another file, source describes that. Nobody but its owner gets the copy.
func Give(f *os.File, path string, source fs.FileInfo) {
	if os.Geteuid() != 0 {
		return
	}
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return
	}
	defer dir.Close()
	created, err := f.Stat()
	if err != nil {
		return
	}
	listed, err := dir.Lstat(filepath.Base(f.Name()))
	if err != nil || !os.SameFile(created, listed) || ownerOf(created).uid != 0 {
		return
	}
	heir := heirIn(dir, filepath.Base(path), created)
	if heir.uid != 0 && (source == nil || ownerOf(source).uid == heir.uid) {
		_ = f.Chown(heir.uid, heir.gid) // some file systems have no owners
	}
}

// heirIn returns who is to own a file that has been created for a name in dir.
func heirIn(dir *os.Root, name string, created fs.FileInfo) owner {
	names := []string{name}
	if suffix := filepath.Ext(name); slices.Contains(companionSuffixes, suffix) {
		names = append(names, strings.TrimSuffix(name, suffix))
	}
	for _, name := range names {
		entry, err := dir.Lstat(name)
		if err != nil || os.SameFile(entry, created) {
			continue
		}
		target, err := os.Stat(filepath.Join(dir.Name(), name))
		if err == nil && ownerOf(target).uid != ownerOf(entry).uid { // a link to somebody else's file
			return owner{}
		}
		return ownerOf(entry)
	}
	info, err := dir.Stat(".")
	if err != nil || info.Mode()&0o002 != 0 { // a directory for everybody says nothing about its files
		return owner{}
	}
	return ownerOf(info)
}

// giveDir is Give for a directory that the caller has just created.
func giveDir(path string) {
	if os.Geteuid() != 0 {
		return
	}
	f, err := openDir(path)
	if err != nil {
		return
	}
	defer f.Close()
	names, _ := f.Readdirnames(1)
	if len(names) == 0 { // otherwise another one may have been renamed to path
		Give(f, path, nil)
	}
}

// PrepareLock must be called before a library creates a lock file. It creates the file first if it is to be given away.
func PrepareLock(path string) {
	if os.Geteuid() != 0 {
		return
	}
	f, err := os.OpenFile(path, os.O_RDONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		Give(f, path, nil)
		_ = f.Close()
	}
}

// SameOwner reports whether two files belong to the same user.
func SameOwner(a, b fs.FileInfo) bool { return ownerOf(a).uid == ownerOf(b).uid }

// LeftByRoot returns the file or directory of root's that has caused a permission error, if it is in a directory of the
// user's own. Otherwise it returns "".
func LeftByRoot(err error) string {
	failed, ok := errors.AsType[*fs.PathError](err)
	if !ok || !errors.Is(err, fs.ErrPermission) || os.Geteuid() <= 0 {
		return ""
	}
	found := ""
	for path := failed.Path; path != filepath.Dir(path); path = filepath.Dir(path) {
		info, err := os.Lstat(path)
		switch {
		case err != nil:
		case ownerOf(info).uid == 0:
			found = path
		case ownerOf(info).uid == os.Geteuid():
			return found
		default:
			return ""
		}
	}
	return ""
}
