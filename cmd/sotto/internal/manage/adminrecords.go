package manage

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/admin"
)

// ListRecords lists the total of the identities' records, and what each source has stored.
func (a *Admin) ListRecords(ctx context.Context) error {
	list, err := a.Relay.Records(ctx, a.Max)
	if err != nil {
		return err
	}
	defer a.noteOmitted(len(list.Sources), list.Total)
	type row struct {
		ID      string       `json:"id"`
		Keys    int          `json:"keys"`
		Bytes   int64        `json:"bytes"`
		Room    int64        `json:"room,omitempty"`
		Address netip.Prefix `json:"address,omitzero"`
	}
	rows := []row{{ID: "all", Keys: list.Keys, Bytes: list.Bytes, Room: list.Room}}
	for _, s := range list.Sources {
		rows = append(rows, row{ID: s.ID, Keys: s.Keys, Bytes: s.Bytes, Address: s.Address})
	}
	return table(a.Report, "ID\tKEYS\tBYTES\tROOM\tCONNECTED FROM", rows, func(r row) (any, string) {
		room := "-"
		if r.ID == "all" {
			room = fmt.Sprint(r.Room)
		}
		return r, fmt.Sprintf("%s\t%d\t%d\t%s\t%s", r.ID, r.Keys, r.Bytes, room, cell(string(r.Address.AppendTo(nil))))
	})
}

// EraseRecords erases the records of a source's keys, or of the keys that are new.
func (a *Admin) EraseRecords(ctx context.Context) error {
	if a.erasesByAge() {
		return a.eraseByAge(ctx, "keys' records", a.Relay.EraseUnusedRecords)
	}
	since, err := a.since()
	if err != nil {
		return err
	}
	filter := admin.RecordFilter{Since: since}
	switch what := input.Word(*a.Arg); {
	case strings.HasPrefix(what, "source:"):
		filter.Source = what
	case what != "all" || a.Since == nil:
		return UsageError{errors.New("expected source:ADDRESS, a source from records list, or all with --since or --before")}
	}
	keys, err := a.Relay.EraseRecords(ctx, filter)
	if err != nil {
		return err
	}
	return a.deleted(keys, "keys' records")
}
