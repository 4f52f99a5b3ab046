package manage

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/admin"
)

// ListLogs lists the logs and rosters of groups.
func (a *Admin) ListLogs(ctx context.Context) error {
	if a.By != "" {
		return a.totalLogs(ctx)
	}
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

// totalLogs lists what each owner or source has stored.
func (a *Admin) totalLogs(ctx context.Context) error {
	if a.By != "owner" && a.By != "source" {
		return UsageError{errors.New("--by must be owner or source")}
	}
	list, err := a.Relay.LogTotals(ctx, admin.LogTotalQuery{By: a.By, Max: a.Max})
	if err != nil {
		return err
	}
	defer a.noteOmitted(len(list.Totals), list.Total)
	header := "ID\tLOGS\tBYTES"
	if a.By == "source" {
		header += "\tCONNECTED FROM"
		if list.Total == 0 {
			a.Console.Warnf("no source is recorded; a private relay, or one with --limits off, records none: try --by owner")
		}
	}
	type row struct {
		ID      string       `json:"id"`
		Logs    int          `json:"logs"`
		Bytes   int64        `json:"bytes"`
		Address netip.Prefix `json:"address,omitzero"`
	}
	return table(a.Report, header, list.Totals, func(t admin.LogTotal) (any, string) {
		line := fmt.Sprintf("%s\t%d\t%d", t.ID, t.Logs, t.Bytes)
		if a.By == "source" {
			line += "\t" + cell(string(t.Address.AppendTo(nil)))
		}
		return row(t), line
	})
}

// EraseLog deletes a log, or all that is stored of a group, an owner or a source.
func (a *Admin) EraseLog(ctx context.Context) error {
	if a.erasesByAge() {
		return a.eraseByAge(ctx, "groups", a.Relay.EraseUnusedGroups)
	}
	deleted, err := a.Relay.EraseLog(ctx, input.Word(*a.Arg))
	if err != nil {
		return err
	}
	return a.deleted(deleted, "entries")
}
