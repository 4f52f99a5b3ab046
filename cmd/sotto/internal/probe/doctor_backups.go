package probe

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/backups"
)

const (
	// defaultData is where deploy/sotto.service keeps its data.
	defaultData = "/var/lib/sotto"

	// DefaultBackups is where deploy/sotto-backup.service writes.
	DefaultBackups = defaultData + "/backups"
)

// maxBackupAge allows for a daily backup that starts late.
const maxBackupAge = 36 * time.Hour

const otherKeyAdvice = "if the relay has lost its file identity, stop it and copy that from the backup; " +
	"otherwise move that backup away"

// lacksBackups reports whether no directory was given, and this machine has neither backups nor the relay's data in the
// default places, like a user's machine.
func (d *doctor) lacksBackups() bool {
	if d.Backups != "" {
		return false
	}
	relay := d.sender.relay().Key
	local, _ := backups.RelayOf(defaultData)
	found, _ := backups.ReadStatus(DefaultBackups, relay)
	return local != relay && found == backups.Status{}
}

func (d *doctor) checkBackups(context.Context) (status, text, advice string) {
	const schedule = "see whether sotto admin backup --keep runs, for example with systemctl status sotto-backup.timer"
	dir := cmp.Or(d.Backups, DefaultBackups)
	found, err := backups.ReadStatus(dir, d.sender.relay().Key)
	isStale := time.Since(found.Latest) > maxBackupAge
	switch {
	case d.Backups == "" && found == backups.Status{} && (err == nil || errors.Is(err, fs.ErrNotExist)):
		return statusWarn, "there is no backup in " + dir, schedule + "; name another directory with --backups"
	case err != nil:
		return statusFail, "cannot read the backups: " + err.Error(), "check --backups, and run this on the relay's server as root"
	case found.Failure != "":
		return statusFail, "the last backup in " + dir + " has reported an error", found.Failure + "; then make a new backup"
	case found.Future != "" && isStale:
		return statusWarn, "no backup is known to be from the last day, and " + found.Future + " is dated in the future",
			"check the clock; if it is right, " + schedule
	case found.Future != "":
		return statusWarn, found.Future + " in " + dir + " is dated in the future",
			"check the clock; if it is right, delete that backup, which --keep does not remove before its date"
	case found.Latest.IsZero() && found.OtherKey != "" && d.Backups != "":
		return statusFail, dir + " has only backups with another key", otherKeyAdvice
	case found.OtherKey != "" && (found.Latest.IsZero() || !isStale):
		return statusWarn, found.OtherKey + " in " + dir + " has another key than this relay", otherKeyAdvice
	case found.Latest.IsZero():
		return statusFail, dir + " has no checked backup of this relay", schedule
	}
	text = "the latest backup was made and checked at " + found.Latest.Format(time.RFC3339)
	if isStale {
		return statusWarn, text + ", over a day ago", schedule
	}
	return statusOK, text, ""
}
