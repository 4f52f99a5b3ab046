package manage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/backups"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/inbox/disk"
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
		series := backups.Series{Dir: dir}
		err = a.addDatedBackup(ctx, series, *a.Keep)
		return errors.Join(err, series.NoteResult(err))
	}
	return a.writePlainBackup(ctx, dir)
}

// askFilePlace asks the relay, because a backup without files looks the same whether they are in a bucket or on a failed mount.
func (a *Admin) askFilePlace(ctx context.Context) (serve.FilePlace, error) {
	switch included, err := a.Relay.BacksUpFiles(ctx); {
	case err != nil:
		return serve.UnknownPlace, err
	case included:
		return serve.InStore, nil
	}
	return serve.InBucket, nil
}

const mountAdvice = "check that the relay's folder store/files is mounted and readable"

// writePlainBackup does not open the backup, which this process may be unable to see.
func (a *Admin) writePlainBackup(ctx context.Context, dir string) error {
	place, err := a.askFilePlace(ctx)
	if err != nil {
		return err
	}
	err = a.Relay.Backup(ctx, dir)
	if err != nil {
		return err
	}
	note := ""
	switch place {
	case serve.InBucket:
		note = "\n" + bucketNote
	case serve.InStore:
		damaged, err := a.Relay.CountDamagedFiles(ctx)
		if err != nil {
			return fmt.Errorf("the backup %s was written, but its stored files could not be checked: %w", dir, err)
		}
		if damaged > 0 {
			return fmt.Errorf("the backup %s can be restored, but is incomplete, because %d of the relay's stored files are "+
				"missing or damaged; %s, and run sotto inbox check on the backup", dir, damaged, mountAdvice)
		}
	}
	return a.print(struct {
		Dir string `json:"dir"`
	}{dir}, "the backup is complete; to restore it, copy "+console.ShellWord(dir)+" and run sotto serve --data with the copy"+
		"\nit has not been checked; sotto inbox check does that, and names any stored file that it lacks"+note)
}

// addDatedBackup adds a backup to a series. It removes checked ones only once the new one's store has passed the check.
// Damaged files make it fail only after that, since the backup has everything else.
func (a *Admin) addDatedBackup(ctx context.Context, series backups.Series, keep int) error {
	place, err := a.askFilePlace(ctx)
	if err != nil {
		return err
	}
	name := series.UnusedName()
	unchecked := series.Path(name + backups.UncheckedSuffix)
	err = a.Relay.Backup(ctx, unchecked)
	if err != nil {
		return err
	}
	relay, err := backups.RelayOf(unchecked)
	if err != nil {
		return fmt.Errorf("cannot open the new backup: %w; run this command as the relay's user, on the same file system", err)
	}
	// This comes first, so that copies do not pile up even if the check ends the process.
	abandoned, abandonErr := series.PruneUnchecked(relay, name, 1)
	result, err := checkBackup(ctx, unchecked, place)
	if err != nil {
		err = fmt.Errorf("the backup %s has failed its check, so all checked ones were kept: %w", unchecked, err)
		return errors.Join(err, abandonErr)
	}
	damage := result.filesError()
	err = series.Accept(relay, name, damage != nil)
	if err != nil {
		return err
	}

	text := result.text()
	var spared []string
	if damage != nil {
		damage = fmt.Errorf("the backup %s can be restored, but %w", series.Path(name), damage)
		earlier, err := series.Before(relay, name)
		if err != nil {
			return errors.Join(damage, err)
		}
		undamaged, err := latestUndamaged(ctx, series, earlier, result.place)
		if err != nil {
			return errors.Join(damage, err)
		}
		if undamaged != "" {
			spared = []string{undamaged}
			text += "\nkeeping " + series.Path(undamaged) + " until a new backup is undamaged"
		}
	} else {
		text += "\nthe backup " + series.Path(name) + " is complete and checked"
	}
	removed, err := series.Prune(relay, name, spared, keep)
	if err != nil {
		err = fmt.Errorf("the backup %s was made, but an earlier one could not be removed: %w", series.Path(name), err)
		return errors.Join(damage, err)
	}
	removed = append(removed, abandoned...)
	for _, path := range removed {
		text += "\nremoved " + path
	}
	err = a.print(struct {
		Dir          string        `json:"dir"`
		Removed      []string      `json:"removed,omitempty"`
		DamagedFiles []damagedFile `json:"damaged_files,omitempty"`
	}{series.Path(name), removed, result.DamagedFiles}, text)
	return errors.Join(damage, err)
}

// checkBackup returns an error if the store of a backup is damaged, or if its folder of files is empty although it
// should not be. The result lists any damaged files.
func checkBackup(ctx context.Context, dir string, place serve.FilePlace) (result checkResult, err error) {
	store := &Store{Data: dir}
	err = store.Run(ctx, func(s *Store, ctx context.Context) (err error) {
		result, err = s.check(ctx, place)
		return err
	})
	if len(result.Damaged) > 0 {
		err = fmt.Errorf("%w (%s)", errDamagedStore, strings.Join(result.Damaged, "; "))
	} else if len(result.DamagedFiles) > 0 && serve.LocalFiles(dir) == "" {
		err = fmt.Errorf("it has none of the relay's %d stored files; %s; if they are lost, copy that folder from a backup, "+
			"or give up each with sotto admin files erase ID, such as %s", result.MissingFiles, mountAdvice, result.DamagedFiles[0].ID)
	}
	return result, err
}

// latestUndamaged returns the latest of the named backups that still passes its check. Earlier results do not tell, because
// damage to a file reaches every backup that has a hard link to it. If none passes, it returns the latest that once did,
// which may have some of the files, or else "".
func latestUndamaged(ctx context.Context, series backups.Series, names []string, place serve.FilePlace) (string, error) {
	names = slices.DeleteFunc(names, series.WasDamaged)
	if len(names) == 0 {
		return "", nil
	}
	for _, name := range names {
		result, err := checkBackup(ctx, series.Path(name), place)
		switch {
		case ctx.Err() != nil:
			return "", ctx.Err()
		case errors.Is(err, disk.ErrInUse), errors.Is(err, fs.ErrPermission): // it may well be undamaged
			return name, nil
		case err == nil && len(result.DamagedFiles) == 0:
			return name, nil
		}
	}
	return names[0], nil
}
