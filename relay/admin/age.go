package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/filestore"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// An AgeFilter selects stored data by its age, in order to free room. If a method that takes an AgeFilter fails
// partway, call it again to erase the rest.
type AgeFilter struct {
	Before time.Time // required, and not in the future
	DryRun bool      // only counts what would be erased
}

// Freed reports how much was erased because of its age or, in a dry run, how much would be erased.
type Freed struct {
	Count int // the number of messages, groups, files or keys
	Bytes int64

	UnknownFiles int `json:",omitempty"` // files that EraseOldFiles kept because their age is unknown
}

// eraseByAge checks a filter, calls erase, and logs its result. what names the things that erase counts.
func (a *Admin) eraseByAge(filter AgeFilter, what string, erase func(*Freed) error) (freed Freed, err error) {
	switch {
	case filter.Before.IsZero() || filter.Before.After(time.Now()):
		return freed, errors.New("give a time in the past; check the date and the time zone")
	case host.OfServer(a.srv).DoubtsClock():
		return freed, errors.New("the relay's clock may be wrong, so nothing is erased by age; see its log, and try again later")
	}
	err = erase(&freed)
	if filter.DryRun {
		return freed, err
	}
	if freed.Count > 0 {
		a.log.Info("admin: erased by age", "what", what, "before", filter.Before, "count", freed.Count, "bytes", freed.Bytes)
	}
	if err != nil {
		return freed, fmt.Errorf("erased %d %s, and then failed: %w", freed.Count, what, err)
	}
	return freed, nil
}

// PurgeOld is like [Admin.Purge], but deletes the messages that were stored before filter.Before, in all inboxes.
// Pools also forget the jobs that they finished before that time. The result does not count finished jobs.
func (a *Admin) PurgeOld(ctx context.Context, filter AgeFilter) (Freed, error) {
	store, err := a.inspector()
	if err != nil {
		return Freed{}, err
	}
	return a.eraseByAge(filter, "messages", func(freed *Freed) error {
		recipients, err := store.Recipients(ctx)
		if err != nil {
			return err
		}
		for _, r := range recipients {
			if r.Address.Realm == relay.RealmLog {
				continue
			}
			// r.Oldest cannot rule an inbox out: it is the time of the first message, and later mail from a mesh can be older.
			messages, err := store.Messages(ctx, r.Address)
			if err != nil {
				return err
			}
			old := slices.DeleteFunc(messages, func(m inbox.Message) bool { return !m.Stored.Before(filter.Before) })
			if !filter.DryRun {
				if _, err := a.eraseMessages(ctx, r.Address, old); err != nil {
					return err
				}
			}
			if r.Address.Realm == relay.RealmFinished {
				continue
			}
			freed.Count += len(old)
			for _, m := range old {
				freed.Bytes += int64(m.Bytes)
			}
		}
		return nil
	})
}

// EraseUnusedGroups is like [Admin.EraseLog] for each group that was created before filter.Before, and has had no new
// entry and no new key since. The relay does not record reads, so reading does not count as use.
func (a *Admin) EraseUnusedGroups(ctx context.Context, filter AgeFilter) (Freed, error) {
	store, err := a.inspector()
	if err != nil {
		return Freed{}, err
	}
	return a.eraseByAge(filter, "groups", func(freed *Freed) error {
		recipients, err := store.Recipients(ctx)
		if err != nil {
			return err
		}
		for g, parts := range partsByGroup(recipients) {
			bytes, isUsed, err := a.useOf(ctx, store, g, parts, filter.Before)
			if err != nil {
				return err
			}
			if isUsed {
				continue
			}
			if !filter.DryRun {
				if _, err := a.eraseLogs(ctx, wholeGroup(g, parts)); err != nil {
					return err
				}
			}
			freed.Count++
			freed.Bytes += bytes
		}
		return nil
	})
}

// partsByGroup returns what each group has stored: its logs, snapshots, roster and move.
func partsByGroup(recipients []inbox.Recipient) map[logs.Group][]logs.ID {
	parts := make(map[logs.Group][]logs.ID)
	for _, r := range recipients {
		if name, ok := r.Address.Key(); ok && r.Address.Realm == relay.RealmLog {
			id := logs.ID(name)
			parts[id.Group()] = append(parts[id.Group()], id)
		}
	}
	return parts
}

// useOf reports whether a group has been used since the given time. For an unused group, it also returns the total
// size of its parts.
func (a *Admin) useOf(
	ctx context.Context, store inbox.Inspector, g logs.Group, parts []logs.ID, since time.Time,
) (bytes int64, isUsed bool, err error) {
	// A roster is always stored with the time of the group's first roster. Its epoch, however, is the time of the latest removal.
	r, err := a.rosterOf(ctx, g)
	if err != nil || int64(r.Epoch) > since.Unix() {
		return 0, true, err
	}
	for _, id := range parts {
		entries, err := store.Messages(ctx, logAddress(id))
		if err != nil {
			return 0, true, err
		}
		for _, e := range entries {
			if !e.Stored.Before(since) {
				return 0, true, nil
			}
			bytes += int64(e.Bytes)
		}
	}
	return bytes, false, nil
}

// EraseOldFiles erases the stored files whose upload was completed before filter.Before.
func (a *Admin) EraseOldFiles(ctx context.Context, filter AgeFilter) (Freed, error) {
	keeper, err := a.fileKeeper()
	if err != nil {
		return Freed{}, err
	}
	return a.eraseByAge(filter, "files", func(freed *Freed) error {
		erased, err := keeper.EraseFunc(ctx, func(f filestore.File) bool {
			switch {
			case f.Unfinished: // an unfinished file is forgotten anyway, a day after its last segment
			case f.Time.IsZero():
				freed.UnknownFiles++
			case f.Time.Before(filter.Before):
				freed.Count++
				freed.Bytes += f.Bytes
				return !filter.DryRun
			}
			return false
		})
		if !filter.DryRun {
			freed.Count = erased
		}
		return err
	})
}

// EraseUnusedRecords is like [Admin.EraseRecords] for each key that has not logged in since filter.Before. The relay
// records a key's login only once a week, so a key is also spared if it may have had an unrecorded login since that time.
func (a *Admin) EraseUnusedRecords(ctx context.Context, filter AgeFilter) (Freed, error) {
	return a.eraseByAge(filter, "keys' records", func(freed *Freed) error {
		erased, err := host.OfServer(a.srv).Records.EraseUnused(ctx, time.Since(filter.Before), filter.DryRun)
		freed.Count, freed.Bytes = erased.Keys, erased.Bytes
		return err
	})
}
