package manage

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/netip"
	"strings"

	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay/admin"
)

// ListFiles lists the total of the stored files, and what each source has stored.
func (a *Admin) ListFiles(ctx context.Context) error {
	list, err := a.Relay.Files(ctx, a.Max)
	if err != nil {
		return err
	}
	defer a.noteOmitted(len(list.Sources), list.Total)
	type row struct {
		ID      string       `json:"id"`
		Files   int          `json:"files"`
		Bytes   int64        `json:"bytes"`
		Room    int64        `json:"room,omitempty"`
		Address netip.Prefix `json:"address,omitzero"`
	}
	all := admin.FileSource{ID: "all", Files: list.Files, Bytes: list.Bytes}
	return table(a.Report, "ID\tFILES\tBYTES\tROOM\tCONNECTED FROM", append([]admin.FileSource{all}, list.Sources...), func(s admin.FileSource) (any, string) {
		r, room := row{s.ID, s.Files, s.Bytes, 0, s.Address}, ""
		if s == all {
			r.Room, room = list.Room, fmt.Sprint(list.Room)
		}
		return r, fmt.Sprintf("%s\t%d\t%d\t%s\t%s", s.ID, s.Files, s.Bytes, cell(room), cell(string(s.Address.AppendTo(nil))))
	})
}

// EraseFiles erases the file of a link, or the files of a source.
func (a *Admin) EraseFiles(ctx context.Context) error {
	what := input.Word(*a.Arg)
	if !strings.HasPrefix(what, "source:") {
		ref, err := fileref.Parse(input.Unquote(*a.Arg)) // here, so that the file's key does not reach the relay
		if err != nil {
			return UsageError{fmt.Errorf("expected a link or source:ADDRESS: %w", err)}
		}
		what = hex.EncodeToString(ref.ID[:])
	}
	erased, err := a.Relay.EraseFiles(ctx, what)
	if err != nil {
		return err
	}
	if erased.Source != "" && !strings.HasPrefix(what, "source:") {
		a.Console.Warnf("the file was uploaded by %s; give that instead of the link to erase its other files", erased.Source)
	}
	return a.deleted(erased.Files, "files")
}
