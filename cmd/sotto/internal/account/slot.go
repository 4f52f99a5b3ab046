package account

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/files"
)

// A Slot is the place of an identity file, into which the identity of another device is to be put.
type Slot struct {
	File    string
	IsTaken bool             // there is a file
	Current *crypto.Identity // nil if there is no file, or it cannot be read
}

// OpenSlot looks at the place of an identity file, which is the default one if file is empty, and checks that it can be written.
func OpenSlot(con *console.Console, file string) (*Slot, error) {
	file, err := IdentityPath(con, file)
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file; give --identity the name of a file", file)
	}
	if dir := filepath.Dir(file); !canWriteIn(dir) {
		return nil, fmt.Errorf("no file can be created in %s; check the permissions, or choose another file with --identity", dir)
	}
	s := &Slot{File: file, IsTaken: exists(file)}
	s.Current, _ = LoadIdentity(con, file) // a damaged file is a reason to restore one
	return s, nil
}

// Holds reports whether the file has all keys of id already. It may have a separate X25519 key besides.
func (s *Slot) Holds(id *crypto.Identity) bool {
	return s.Current != nil && strings.HasPrefix(crypto.FormatIdentity(s.Current), crypto.FormatIdentity(id))
}

// Put stores id as a shared identity. A file that OpenSlot has found is kept under the name that Put returns, with its state
// directory, so that --identity can still use it. One that has appeared since is an error. After an error, nothing is replaced.
func (s *Slot) Put(id *crypto.Identity) (kept string, err error) {
	if s.Holds(id) {
		return "", SetShared(s.File, true)
	}
	var undo []func()
	defer func() {
		if err != nil {
			for _, step := range slices.Backward(undo) {
				step()
			}
		}
	}()
	if s.IsTaken {
		kept = s.unusedName()
		if err := s.setAside(kept, &undo); err != nil {
			return "", fmt.Errorf("cannot keep the present identity as %s: %w; end the commands that use it, and try again", kept, err)
		}
	}
	if !exists(s.File + sharedSuffix) {
		undo = append(undo, func() { _ = SetShared(s.File, false) })
	}
	if err := SetShared(s.File, true); err != nil {
		return "", err
	}
	if !s.IsTaken {
		return "", saveIdentity(id, s.File, s.File)
	}
	// The file is replaced in one step, since another command would create a missing one.
	staged := s.File + ".new-" + rand.Text()
	if err := saveIdentity(id, staged, s.File); err != nil {
		return "", err
	}
	if err := os.Rename(staged, s.File); err != nil {
		_ = os.Remove(staged)
		return "", err
	}
	undo = nil // the old identity now has only its new name
	return kept, files.SyncDir(filepath.Dir(s.File))
}

// companions are the suffixes of what belongs to an identity file.
var companions = []string{StateSuffix, sharedSuffix}

// setAside gives the file a second name, and moves its companions there. It appends the opposite of each step to undo.
func (s *Slot) setAside(kept string, undo *[]func()) error {
	if err := os.Link(s.File, kept); err != nil {
		return err
	}
	*undo = append(*undo, func() { _ = os.Remove(kept) })
	for _, suffix := range companions {
		if !exists(s.File + suffix) {
			continue
		}
		if err := os.Rename(s.File+suffix, kept+suffix); err != nil {
			return err
		}
		*undo = append(*undo, func() { _ = os.Rename(kept+suffix, s.File+suffix) })
	}
	return nil
}

func (s *Slot) unusedName() string {
	name := s.File + ".old"
	for n := 2; exists(name) || slices.ContainsFunc(companions, func(suffix string) bool { return exists(name + suffix) }); n++ {
		name = fmt.Sprintf("%s.old-%d", s.File, n)
	}
	return name
}
