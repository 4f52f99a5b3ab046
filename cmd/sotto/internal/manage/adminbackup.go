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
	"github.com/sotto-relay/sotto/crypto"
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
	err = a.Relay.Backup(ctx, dir)
	if err != nil {
		return err
	}
	return a.print(struct {
		Dir string `json:"dir"`
	}{dir}, "the backup is complete; to restore it, copy "+console.ShellWord(dir)+" and run sotto serve --data with the copy"+
		"\nit has not been checked; sotto inbox check does that, and names any stored file that it lacks"+
		"\nif the relay runs with --files, back up that bucket separately")
}

// addDatedBackup adds a backup to a series. It removes checked ones only once the new one's store has passed the check.
// Damaged files make it fail only after that, since the backup has everything else.
func (a *Admin) addDatedBackup(ctx context.Context, series backups.Series, keep int) error {
	name := series.UnusedName()
	unchecked := series.Path(name + backups.UncheckedSuffix)
	err := a.Relay.Backup(ctx, unchecked)
	if err != nil {
		return err
	}
	relay, err := backups.RelayOf(unchecked)
	if err != nil {
		return fmt.Errorf("cannot open the new backup: %w; run this command as the relay's user, on the same file system", err)
	}
	// This comes first, so that copies do not pile up even if the check ends the process.
	abandoned, abandonErr := series.PruneUnchecked(relay, name, 1)
	result, err := checkBackup(ctx, unchecked)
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
	var spared string
	if damage == nil {
		text += "\nthe backup " + series.Path(name) + " is complete and checked"
	} else {
		damage = fmt.Errorf("the backup %s can be restored, but %w", series.Path(name), damage)
		spared, err = latestUndamaged(ctx, series, relay)
		if err != nil {
			return errors.Join(damage, err)
		}
	}
	if spared != "" {
		text += "\nkeeping " + series.Path(spared) + " until a new backup is undamaged"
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

// checkBackup returns an error unless the store of a backup is intact. The result lists any damaged files.
func checkBackup(ctx context.Context, dir string) (result checkResult, err error) {
	store := &Store{Data: dir}
	err = store.Run(ctx, func(s *Store, ctx context.Context) (err error) {
		result, err = s.check(ctx)
		return err
	})
	if len(result.Damaged) > 0 {
		err = fmt.Errorf("%w (%s)", errDamagedStore, strings.Join(result.Damaged, "; "))
	}
	return result, err
}

// latestUndamaged returns the name of the latest backup that still passes its check. Earlier results do not tell, because
// damage to a file reaches every backup that has a hard link to it. If none passes, it returns the latest that once did,
// which may have some of the files, or else "".
func latestUndamaged(ctx context.Context, series backups.Series, relay crypto.PublicKey) (string, error) {
	names, _, err := series.Members(relay)
	names = slices.DeleteFunc(names, series.WasDamaged)
	if err != nil || len(names) == 0 {
		return "", err
	}
	for _, name := range names {
		result, err := checkBackup(ctx, series.Path(name))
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
