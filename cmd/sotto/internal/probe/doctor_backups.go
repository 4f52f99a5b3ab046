package probe

import (
	"cmp"
	"context"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/backups"
)

// DefaultBackups is where deploy/sotto-backup.service writes.
const DefaultBackups = "/var/lib/sotto/backups"

// maxBackupAge allows for a daily backup that starts late.
const maxBackupAge = 36 * time.Hour

const otherKeyAdvice = "if the relay has lost its file identity, stop it and copy that from the backup; " +
	"otherwise move that backup away"

// lacksBackups reports whether no directory was given, and the default one has nothing to report, as on a user's machine.
func (d *doctor) lacksBackups() bool {
	if d.Backups != "" {
		return false
	}
	found, _ := backups.ReadStatus(DefaultBackups, d.sender.relay().Key)
	return found == backups.Status{}
}

func (d *doctor) checkBackups(context.Context) (status, text, advice string) {
	const schedule = "see whether sotto admin backup --keep runs, for example with systemctl status sotto-backup.timer"
	dir := cmp.Or(d.Backups, DefaultBackups)
	found, err := backups.ReadStatus(dir, d.sender.relay().Key)
	isStale := time.Since(found.Latest) > maxBackupAge
	switch {
	case err != nil:
		return statusFail, "cannot read the backups: " + err.Error(), "check --backups, and run this on the relay's server as root"
	case found.Failure != "":
		return statusFail, "the last backup in " + dir + " has reported an error", found.Failure + "; then make a new backup"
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
