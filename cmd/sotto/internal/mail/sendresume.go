package mail

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"reflect"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/input"
)

// transfersSuffix names the directory beside an identity file that has the IDs of its unfinished
// transfers, one in each file. The extension of those files is the version of the format.
const transfersSuffix = ".transfers"

// transferID returns the ID under which to send a file. Until finished is called, an unchanged
// file gets the same ID, so that an interrupted transfer resumes. Afterwards it gets a new one, or
// the recipient would take it for a duplicate. If the ID cannot be saved, the transfer works but
// cannot resume.
func (s *sender) transferID(path string, info os.FileInfo) (id [16]byte, finished func()) {
	_, _ = rand.Read(id[:]) // never fails
	if s.Identity != nil {
		return id, func() {}
	}
	identity, err := account.IdentityPath(s.Console, s.IdentityFile)
	if err == nil {
		path, err = filepath.Abs(path)
	}
	if err != nil {
		return id, func() {}
	}
	dir := identity + transfersSuffix
	sum := sha256.Sum256(fmt.Appendf(nil, "%v %d %d %s %q %q", s.To, info.Size(), info.ModTime().UnixNano(), changeTime(info), path, s.Name))
	record := filepath.Join(dir, fmt.Sprintf("%x.v1", sum[:16]))
	if saved, err := input.ReadRaw(record); err == nil && len(saved) == len(id) {
		id = [16]byte(saved)
	} else if files.MakeDir(dir) == nil {
		_ = files.WriteAtomic(record, id[:])
	}
	return id, func() { _ = os.Remove(record) }
}

// changeTime returns when a file's inode last changed, or "" where there is no such time. Unlike the
// modification time, programs such as cp -p cannot set it back. The field's name depends on the system.
func changeTime(info os.FileInfo) string {
	if stat := reflect.Indirect(reflect.ValueOf(info.Sys())); stat.Kind() == reflect.Struct {
		for _, name := range []string{"Ctim", "Ctimespec"} {
			if field := stat.FieldByName(name); field.IsValid() {
				return fmt.Sprint(field)
			}
		}
	}
	return ""
}
