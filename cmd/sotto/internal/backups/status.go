package backups

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

// failureNoteName is the file in a series that has the error of the last attempt as text, if that has failed.
const failureNoteName = ".last-failure-v1"

// NoteResult records the result of an attempt to add a backup.
func (s Series) NoteResult(result error) error {
	path := s.Path(failureNoteName)
	err := os.Remove(path) // it may belong to root
	if result != nil {
		err = createNote(path, result.Error())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot record the backup's result for sotto doctor: %w", err)
	}
	return nil
}

// createNote does not write atomically, because on a full disk an empty note is better than none.
func createNote(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text + "\n")
	return errors.Join(err, f.Close())
}

// clockTolerance allows for small corrections of the clock, and for reading the backups on another machine.
const clockTolerance = 5 * time.Minute

// A Status describes a directory of sotto admin backup --keep.
type Status struct {
	Latest  time.Time // of the relay's latest checked backup that is not dated in the future; zero if there is none
	Failure string    // why the last attempt has failed; empty if it has not

	Future   string // the name of a checked backup that is dated in the future; empty if there is none
	OtherKey string // the name of the latest backup with another relay's key; empty if there is none
}

// ReadStatus returns the status of a relay's dated backups in dir.
func ReadStatus(dir string, relay crypto.PublicKey) (status Status, err error) {
	series := Series{Dir: dir}
	names, _, err := series.Members(relay)
	if err != nil {
		return status, err
	}
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(series.Path(name), "store")); err != nil {
			continue // it has been emptied since its check, or was not copied completely
		}
		date, _ := time.Parse(backupNameLayout, name) // Members has checked the name
		if time.Until(date) <= clockTolerance {
			status.Latest = date
			break
		}
		status.Future = name
	}
	status.OtherKey = series.latestWithOtherKey(relay)
	note, err := os.ReadFile(series.Path(failureNoteName))
	if errors.Is(err, fs.ErrNotExist) {
		return status, nil
	}
	firstLine, _, _ := strings.Cut(string(note), "\n")
	status.Failure = cmp.Or(firstLine, "its cause could not be recorded, so the disk may be full")
	return status, err
}

func (s Series) latestWithOtherKey(relay crypto.PublicKey) (name string) {
	entries, _ := os.ReadDir(s.Dir) // Members has reported any error
	for _, entry := range entries {
		_, notDated := time.Parse(backupNameLayout, entry.Name())
		key, err := RelayOf(s.Path(entry.Name()))
		if notDated == nil && err == nil && key != relay {
			name = entry.Name()
		}
	}
	return name
}
