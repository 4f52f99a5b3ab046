package manage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
)

// Backup makes the relay write a copy of its store and identity.
func (a *Admin) Backup(ctx context.Context) error {
	if *a.Arg == "" {
		return UsageError{errors.New("DIR must not be empty")}
	}
	dir, err := filepath.Abs(console.ArgumentPath(*a.Arg))
	if err != nil {
		return err
	}
	if a.Keep != nil {
		return a.addDatedBackup(ctx, backupSeries{dir}, *a.Keep)
	}
	err = a.Relay.Backup(ctx, dir)
	if err != nil {
		return err
	}
	return a.print(struct {
		Dir string `json:"dir"`
	}{dir}, "the backup is complete; to restore it, copy "+console.ShellWord(dir)+" and run sotto serve --data with the copy"+
		"\nif the relay runs with --files, back up that bucket separately")
}

// addDatedBackup adds a backup to a series. It removes old ones only once the new one has passed the check.
func (a *Admin) addDatedBackup(ctx context.Context, series backupSeries, keep int) error {
	name := series.unusedName()
	unchecked := series.path(name + uncheckedSuffix)
	err := a.Relay.Backup(ctx, unchecked)
	if err != nil {
		return err
	}
	err = series.mark(name)
	if err != nil {
		return fmt.Errorf("cannot open the new backup: %w; run this command as the relay's user, on the same file system", err)
	}
	var findings bytes.Buffer
	store := &Store{Report: Report{Out: &findings}, Data: unchecked}
	err = store.Run(ctx, (*Store).Check)
	if err != nil {
		return fmt.Errorf("the backup %s has failed its check, so no earlier one was removed: %w\n%s",
			unchecked, err, strings.TrimSpace(findings.String()))
	}
	err = series.accept(name)
	if err != nil {
		return err
	}
	removed, err := series.prune(name, keep)
	if err != nil {
		return fmt.Errorf("the backup %s is complete, but an earlier one could not be removed: %w", series.path(name), err)
	}
	text := findings.String() + "the backup " + series.path(name) + " is complete and checked"
	for _, path := range removed {
		text += "\nremoved " + path
	}
	return a.print(struct {
		Dir     string   `json:"dir"`
		Removed []string `json:"removed,omitempty"`
	}{series.path(name), removed}, text)
}
