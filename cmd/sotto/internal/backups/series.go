// Package backups names, prunes and describes the dated backups in a directory. It neither writes nor checks their stores.
package backups

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/files"
)

const (
	backupNameLayout = "sotto-2006-01-02T150405Z" // in UTC, so that names sort by time
	backupMarkName   = "dated-backup"
	damageMarkName   = "damaged-files" // an empty file in a backup that had damaged files when it was made
)

// UncheckedSuffix ends the name of a backup that has not passed its check, or is being removed.
const UncheckedSuffix = ".unchecked"

// A Series is a directory with the dated backups of sotto admin backup --keep, and perhaps with other things.
//
// A backup belongs to the series if its mark has its name and the relay's key. So the series leaves alone what the operator has
// made or renamed, the backups of another relay, and those that a relay made before it lost its data.
// An unchecked backup may have no mark yet, so its identity is enough.
type Series struct {
	Dir string
}

// Path returns the path of the backup with this name.
func (s Series) Path(name string) string { return filepath.Join(s.Dir, name) }

// UnusedName returns the name for a backup that is made now. If that is taken, it waits for the next second.
func (s Series) UnusedName() string {
	for {
		name := time.Now().UTC().Format(backupNameLayout)
		_, checkedErr := os.Lstat(s.Path(name))
		_, uncheckedErr := os.Lstat(s.Path(name + UncheckedSuffix))
		if checkedErr != nil && uncheckedErr != nil {
			return name
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func markText(name string, relay crypto.PublicKey) string {
	return "version = 1\nname = " + name + "\nrelay = " + relay.String() + "\n"
}

// RelayOf returns the key of the relay that has written a backup, or a directory of serve --data. It does not warn
// if the group has access, since serve does that for its own copy.
func RelayOf(backup string) (crypto.PublicKey, error) {
	id, err := crypto.LoadSharedIdentity(filepath.Join(backup, "identity"), func(fs.FileMode) {})
	if err != nil {
		return crypto.PublicKey{}, err
	}
	return id.Public(), nil
}

// Accept marks a backup whose store has passed its check, and durably gives it its final name.
func (s Series) Accept(relay crypto.PublicKey, name string, hasDamagedFiles bool) error {
	backup := s.Path(name + UncheckedSuffix)
	err := os.WriteFile(filepath.Join(backup, backupMarkName), []byte(markText(name, relay)), 0o600)
	if err == nil && hasDamagedFiles {
		err = os.WriteFile(filepath.Join(backup, damageMarkName), nil, 0o600)
	}
	if err != nil {
		return err
	}
	err = os.Rename(backup, s.Path(name))
	if err != nil {
		return err
	}
	return files.SyncDir(s.Dir)
}

// WasDamaged reports whether a backup had damaged files when it was made.
func (s Series) WasDamaged(name string) bool {
	_, err := os.Lstat(filepath.Join(s.Path(name), damageMarkName))
	return err == nil
}

// Members returns the directory names of a relay's backups, the latest first.
func (s Series) Members(relay crypto.PublicKey) (checked, unchecked []string, err error) {
	entries, err := os.ReadDir(s.Dir)
	if err != nil {
		return nil, nil, err
	}
	for _, entry := range slices.Backward(entries) {
		name, isUnchecked := strings.CutSuffix(entry.Name(), UncheckedSuffix)
		_, err := time.Parse(backupNameLayout, name)
		if err != nil || !entry.IsDir() {
			continue
		}
		mark, err := os.ReadFile(filepath.Join(s.Path(entry.Name()), backupMarkName))
		isMarked := err == nil && string(mark) == markText(name, relay)
		if isUnchecked {
			writer, err := RelayOf(s.Path(entry.Name()))
			if isMarked || err == nil && writer == relay {
				unchecked = append(unchecked, entry.Name())
			}
		} else if isMarked {
			checked = append(checked, name)
		}
	}
	return checked, unchecked, nil
}

// Before returns the names of a relay's checked backups that are dated before newest, the latest first.
func (s Series) Before(relay crypto.PublicKey, newest string) ([]string, error) {
	names, _, err := s.Members(relay)
	return slices.DeleteFunc(names, func(name string) bool { return name >= newest }), err
}

// Prune removes the backups that precede newest, except for the spared ones and enough checked ones to leave keep.
// It returns the paths of those that it has removed.
//
// Backups that are dated after newest are neither counted nor removed. The clock was wrong then or is wrong now, so
// they may be the oldest or the latest.
func (s Series) Prune(relay crypto.PublicKey, newest string, spared []string, keep int) ([]string, error) {
	names, err := s.Before(relay, newest)
	if err != nil {
		return nil, err
	}
	names = names[min(keep-1, len(names)):]
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(spared, name) })
	unchecked, uncheckedErr := s.PruneUnchecked(relay, newest, 0)
	checked, err := s.removeAll(names)
	return append(unchecked, checked...), errors.Join(uncheckedErr, err)
}

// PruneUnchecked removes all but the last keep of the unchecked backups that precede newest, and returns their paths.
// A later one may belong to a command that is still running.
func (s Series) PruneUnchecked(relay crypto.PublicKey, newest string, keep int) ([]string, error) {
	_, names, err := s.Members(relay)
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name >= newest })
	return s.removeAll(names[min(keep, len(names)):])
}

// removeAll deletes backups, and returns their paths. One that cannot be deleted does not hold up the others.
func (s Series) removeAll(names []string) (removed []string, err error) {
	for _, name := range names {
		removeErr := s.remove(name)
		if removeErr == nil {
			removed = append(removed, s.Path(name))
		}
		err = errors.Join(err, removeErr)
	}
	return removed, err
}

// remove deletes a backup. If that is interrupted, the rest does not pass for a good backup, and is found again.
func (s Series) remove(name string) error {
	unchecked := s.Path(strings.TrimSuffix(name, UncheckedSuffix) + UncheckedSuffix)
	if unchecked != s.Path(name) {
		err := os.Rename(s.Path(name), unchecked)
		if err != nil {
			return err
		}
	}
	err := os.RemoveAll(filepath.Join(unchecked, "store")) // before the mark
	if err != nil {
		return err
	}
	return os.RemoveAll(unchecked)
}
