package manage

import (
	"errors"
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
	uncheckedSuffix  = ".unchecked"               // of a backup that has not passed its check, or is being removed
	backupMarkName   = "dated-backup"
	damageMarkName   = "damaged-files" // an empty file in a backup that had damaged files when it was made
)

// A backupSeries is a directory with the dated backups of sotto admin backup --keep, and perhaps with other things.
//
// A backup belongs to the series if its mark has its name and the relay's key. So the series leaves alone what the operator has
// made or renamed, the backups of another relay, and those that a relay made before it lost its data.
// An unchecked backup may have no mark yet, so its identity is enough.
type backupSeries struct {
	dir string
}

func (s backupSeries) path(name string) string { return filepath.Join(s.dir, name) }

// unusedName returns the name for a backup that is made now. If that is taken, it waits for the next second.
func (s backupSeries) unusedName() string {
	for {
		name := time.Now().UTC().Format(backupNameLayout)
		_, checkedErr := os.Lstat(s.path(name))
		_, uncheckedErr := os.Lstat(s.path(name + uncheckedSuffix))
		if checkedErr != nil && uncheckedErr != nil {
			return name
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func markText(name string, relay crypto.PublicKey) string {
	return "version = 1\nname = " + name + "\nrelay = " + relay.String() + "\n"
}

// relayOf returns the key of the relay that has written a backup.
func relayOf(backup string) (crypto.PublicKey, error) {
	id, err := crypto.LoadIdentity(filepath.Join(backup, "identity"))
	if err != nil {
		return crypto.PublicKey{}, err
	}
	return id.Public(), nil
}

// accept marks a backup whose store has passed its check, and durably gives it its final name.
func (s backupSeries) accept(relay crypto.PublicKey, name string, hasDamagedFiles bool) error {
	backup := s.path(name + uncheckedSuffix)
	err := os.WriteFile(filepath.Join(backup, backupMarkName), []byte(markText(name, relay)), 0o600)
	if err == nil && hasDamagedFiles {
		err = os.WriteFile(filepath.Join(backup, damageMarkName), nil, 0o600)
	}
	if err != nil {
		return err
	}
	err = os.Rename(backup, s.path(name))
	if err != nil {
		return err
	}
	return files.SyncDir(s.dir)
}

// wasDamaged reports whether a backup had damaged files when it was made.
func (s backupSeries) wasDamaged(name string) bool {
	_, err := os.Lstat(filepath.Join(s.path(name), damageMarkName))
	return err == nil
}

// members returns the directory names of a relay's backups, the latest first.
func (s backupSeries) members(relay crypto.PublicKey) (checked, unchecked []string, err error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, nil, err
	}
	for _, entry := range slices.Backward(entries) {
		name, isUnchecked := strings.CutSuffix(entry.Name(), uncheckedSuffix)
		_, err := time.Parse(backupNameLayout, name)
		if err != nil || !entry.IsDir() {
			continue
		}
		mark, err := os.ReadFile(filepath.Join(s.path(entry.Name()), backupMarkName))
		isMarked := err == nil && string(mark) == markText(name, relay)
		if isUnchecked {
			writer, err := relayOf(s.path(entry.Name()))
			if isMarked || err == nil && writer == relay {
				unchecked = append(unchecked, entry.Name())
			}
		} else if isMarked {
			checked = append(checked, name)
		}
	}
	return checked, unchecked, nil
}

// prune removes all but the last keep checked backups, and the unchecked ones that precede newest. It always keeps spared,
// and newest even if the clock has been set back. It returns the paths of those that it has removed.
func (s backupSeries) prune(relay crypto.PublicKey, newest, spared string, keep int) ([]string, error) {
	names, _, err := s.members(relay)
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == newest })
	names = names[min(keep-1, len(names)):]
	names = slices.DeleteFunc(names, func(name string) bool { return name == spared })
	unchecked, uncheckedErr := s.pruneUnchecked(relay, newest, 0)
	checked, err := s.removeAll(names)
	return append(unchecked, checked...), errors.Join(uncheckedErr, err)
}

// pruneUnchecked removes all but the last keep of the unchecked backups that precede newest, and returns their paths.
// A later one may belong to a command that is still running.
func (s backupSeries) pruneUnchecked(relay crypto.PublicKey, newest string, keep int) ([]string, error) {
	_, names, err := s.members(relay)
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name >= newest })
	return s.removeAll(names[min(keep, len(names)):])
}

// removeAll deletes backups, and returns their paths. One that cannot be deleted does not hold up the others.
func (s backupSeries) removeAll(names []string) (removed []string, err error) {
	for _, name := range names {
		removeErr := s.remove(name)
		if removeErr == nil {
			removed = append(removed, s.path(name))
		}
		err = errors.Join(err, removeErr)
	}
	return removed, err
}

// remove deletes a backup. If that is interrupted, the rest does not pass for a good backup, and is found again.
func (s backupSeries) remove(name string) error {
	unchecked := s.path(strings.TrimSuffix(name, uncheckedSuffix) + uncheckedSuffix)
	if unchecked != s.path(name) {
		err := os.Rename(s.path(name), unchecked)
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
