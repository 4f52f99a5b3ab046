package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// A Log describes a log or the roster of a group. Its name is not known to the relay.
type Log struct {
	// ID has 64 hexadecimal digits for a log. The first 32 are the ID of its group, which also stands for the roster.
	ID      string
	Kind    string             // feed, document or roster
	Owner   crypto.PublicKey   `json:",omitzero"`  // Owner is the group's owner, or zero if the roster is gone.
	Members []crypto.PublicKey `json:",omitempty"` // Members is set only for a roster, and leaves out the owner.
	Entries int                // including a snapshot, and expired ones that have not been purged
	Bytes   int64
	Oldest  time.Time
}

// A LogList is the result of [Admin.Logs].
type LogList struct {
	Logs  []Log // the largest first
	Total int   // including those that were left out
}

// Logs lists the n largest logs and rosters, as [Admin.Inboxes] does inboxes.
func (a *Admin) Logs(ctx context.Context, n int) (LogList, error) {
	if err := checkMax(n); err != nil {
		return LogList{}, err
	}
	byID, err := a.logs(ctx)
	if err != nil {
		return LogList{}, err
	}
	ids := slices.SortedFunc(maps.Keys(byID), func(x, y logs.ID) int {
		return cmp.Or(cmp.Compare(byID[y].Bytes, byID[x].Bytes), cmp.Compare(byID[x].ID, byID[y].ID))
	})
	list, owners := LogList{Total: len(ids)}, make(map[logs.Group]crypto.PublicKey)
	for _, id := range first(ids, n) {
		l, known := byID[id], false
		if l.Owner, known = owners[id.Group()]; !known || !id.IsLog() {
			r, err := a.rosterOf(ctx, id.Group())
			if err != nil {
				return LogList{}, err
			}
			l.Owner, owners[id.Group()] = r.Admins.Owner, r.Admins.Owner
			for _, m := range r.Members {
				if !id.IsLog() {
					l.Members = append(l.Members, m.Key)
				}
			}
		}
		list.Logs = append(list.Logs, l)
	}
	return list, nil
}

// logs describes all logs and rosters, without their owners.
func (a *Admin) logs(ctx context.Context) (map[logs.ID]Log, error) {
	store, err := a.inspector()
	if err != nil {
		return nil, err
	}
	all, err := store.Recipients(ctx)
	byID := make(map[logs.ID]Log)
	for _, r := range all {
		name, ok := r.Address.Key()
		if r.Address.Realm != relay.RealmLog || !ok {
			continue
		}
		id := logs.ID(name).Log()
		l, seen := byID[id]
		if !seen { // a document precedes its snapshot
			l = Log{ID: hex.EncodeToString(id[:]), Kind: "feed", Oldest: r.Oldest}
		}
		switch id.Kind() {
		case logs.KindRoster:
			l.ID, l.Kind = l.ID[:2*len(logs.Group{})], "roster"
		case logs.KindDocument:
			l.Kind = "document"
		}
		l.Entries, l.Bytes = l.Entries+r.Messages, l.Bytes+r.Bytes
		byID[id] = l
	}
	return byID, err
}

// rosterOf returns a group's roster, or the zero one.
func (a *Admin) rosterOf(ctx context.Context, g logs.Group) (latest roster.Roster, err error) {
	for e, err := range a.srv.Inbox.Entries(ctx, logAddress(g.Roster()), 0) {
		if err != nil {
			return latest, err
		}
		f, _ := frame.DecodeBrep(e.Data)
		if r, err := roster.Parse(f.Payload[min(1, len(f.Payload)):]); err == nil {
			latest = *r
		}
	}
	return latest, nil
}

// EraseLog deletes a log or, given the ID of a group, its roster and all its logs. It returns the number
// of entries. The clients of members restore the roster and their documents, unless they are banned.
//
// Given the ID of a [LogTotal], it deletes all groups of that owner, or the logs of which that source has
// written more than half. An IP address may take the place of the pseudonym.
func (a *Admin) EraseLog(ctx context.Context, id string) (deleted int, err error) {
	var ids []logs.ID
	switch b, err := hex.DecodeString(id); {
	case strings.HasPrefix(id, ownerPrefix), strings.HasPrefix(id, sourcePrefix):
		if ids, err = a.logsHeldBy(ctx, id); err != nil {
			return 0, err
		}
	case err == nil && len(b) == len(logs.ID{}) && logs.ID(b).IsLog():
		ids = append(ids, logs.ID(b))
	case err == nil && len(b) == len(logs.Group{}):
		all, err := a.logs(ctx)
		if err != nil {
			return 0, err
		}
		ids = wholeGroup(logs.Group(b), slices.Collect(maps.Keys(all)))
	default:
		return 0, errors.New("the ID of a log has 64 hexadecimal digits, and that of a group 32; copy one from the list of logs, or name owner:KEY or source:ADDRESS")
	}
	defer func() { a.log.Info("admin: erased a log", "id", id, "entries", deleted) }()
	return a.eraseLogs(ctx, ids)
}

// wholeGroup returns the IDs of those logs of g that have a part in stored, followed by the ID of g's roster. The roster
// must be erased last. Otherwise a removed member could present an old roster and read the logs that are not erased yet.
func wholeGroup(g logs.Group, stored []logs.ID) []logs.ID {
	found := make(map[logs.ID]bool)
	for _, part := range stored {
		if id := part.Log(); id.Group() == g && id.IsLog() {
			found[id] = true
		}
	}
	return append(slices.Collect(maps.Keys(found)), g.Roster())
}

// eraseLogs deletes logs with their snapshots, and rosters with their moves. It returns the number of entries.
func (a *Admin) eraseLogs(ctx context.Context, ids []logs.ID) (deleted int, err error) {
	for _, id := range ids {
		parts := []logs.ID{id}
		if id.Kind() == logs.KindDocument {
			// Readers would take a snapshot and a rest for complete, and a member may be making the next one.
			parts = []logs.ID{id.Snapshot(), id, id.Snapshot()}
		}
		if id.Kind() == logs.KindRoster {
			parts = []logs.ID{id.Group().Move(), id}
		}
		for _, part := range parts {
			n, err := a.erase(ctx, logAddress(part))
			if deleted += n; err != nil {
				return deleted, err
			}
			_ = host.OfServer(a.srv).Space().Release(ctx, part)
		}
	}
	return deleted, nil
}

func logAddress(id logs.ID) relay.Address {
	return relay.Address{Realm: relay.RealmLog, Name: string(id[:])}
}
