package manage

import (
	"context"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/admin"
)

// ListLogs lists the logs and rosters of groups.
func (a *Admin) ListLogs(ctx context.Context) error {
	list, err := a.Relay.Logs(ctx, a.Max)
	if err != nil {
		return err
	}
	defer a.noteOmitted(len(list.Logs), list.Total)
	type row struct {
		ID      string             `json:"id"`
		Kind    string             `json:"kind"`
		Entries int                `json:"entries"`
		Bytes   int64              `json:"bytes"`
		Oldest  time.Time          `json:"oldest"`
		Owner   string             `json:"owner,omitempty"`
		Members []crypto.PublicKey `json:"members,omitempty"`
	}
	return table(a.Report, "ID\tKIND\tENTRIES\tBYTES\tOLDEST\tOWNER", list.Logs, func(l admin.Log) (any, string) {
		var owner string
		if l.Owner != (crypto.PublicKey{}) {
			owner = l.Owner.String()
		}
		return row{l.ID, l.Kind, l.Entries, l.Bytes, l.Oldest.UTC(), owner, l.Members},
			fmt.Sprintf("%s\t%s\t%d\t%d\t%s\t%s", l.ID, l.Kind, l.Entries, l.Bytes, stamp(l.Oldest), cell(owner))
	})
}

// EraseLog deletes a log, or all that is stored of a group.
func (a *Admin) EraseLog(ctx context.Context) error {
	deleted, err := a.Relay.EraseLog(ctx, input.Word(*a.Arg))
	if err != nil {
		return err
	}
	return a.deleted(deleted, "entries")
}
