package manage

import (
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
)

// A backupSeries is a directory with the dated backups of sotto admin backup --keep, and perhaps with other things.
//
// A backup belongs to the series if its mark has its name and the relay's key. So the series leaves alone what the operator has
// made or renamed, the backups of another relay, and those that a relay made before it lost its data.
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

// mark makes a new, unchecked backup a member of the series.
func (s backupSeries) mark(name string) error {
	backup := s.path(name + uncheckedSuffix)
	relay, err := relayOf(backup)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(backup, backupMarkName), []byte(markText(name, relay)), 0o600)
}

// accept durably gives a backup that has passed its check its final name.
func (s backupSeries) accept(name string) error {
	err := os.Rename(s.path(name+uncheckedSuffix), s.path(name))
	if err != nil {
		return err
	}
	return files.SyncDir(s.dir)
}

// members returns the directory names of a relay's backups, the latest first.
func (s backupSeries) members(relay crypto.PublicKey) ([]string, error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, entry := range slices.Backward(entries) {
		name := strings.TrimSuffix(entry.Name(), uncheckedSuffix)
		_, err := time.Parse(backupNameLayout, name)
		if err != nil || !entry.IsDir() {
			continue
		}
		mark, err := os.ReadFile(filepath.Join(s.path(entry.Name()), backupMarkName))
		if err == nil && string(mark) == markText(name, relay) {
			names = append(names, entry.Name())
		}
	}
	return names, nil
}

// prune removes backups until keep checked ones are left, and the unchecked ones that precede newest. It always keeps
// newest, even if the clock has been set back. It returns the paths of those that it has removed.
func (s backupSeries) prune(newest string, keep int) (removed []string, err error) {
	relay, err := relayOf(s.path(newest))
	if err != nil {
		return nil, err
	}
	names, err := s.members(relay)
	if err != nil {
		return nil, err
	}
	kept := 1
	for _, name := range names {
		isChecked := !strings.HasSuffix(name, uncheckedSuffix)
		switch {
		case name == newest:
		case isChecked && kept < keep:
			kept++
		case isChecked || name < newest: // a later one may belong to a command that is still running
			err = s.remove(name)
			if err != nil {
				return removed, err
			}
			removed = append(removed, s.path(name))
		}
	}
	return removed, nil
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
