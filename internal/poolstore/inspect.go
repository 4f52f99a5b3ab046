package poolstore

import (
	"context"
	"maps"
	"slices"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
)

// Recipients is like store.Recipients, but counts dead jobs under the address of their pool, and leaves out finished jobs.
func Recipients(ctx context.Context, store inbox.Inspector) ([]inbox.Recipient, error) {
	all, err := store.Recipients(ctx)
	if err != nil {
		return nil, err
	}
	merged := make(map[inbox.Address]inbox.Recipient, len(all))
	for _, r := range all {
		switch r.Address.Realm {
		case RealmFinished:
			continue
		case RealmDead:
			r.Address.Realm = expiry.LetterRealm
			r.Dead = r.Messages
		}
		if waiting, ok := merged[r.Address]; ok { // the waiting jobs, whose realm is listed first
			r.Messages += waiting.Messages
			r.Bytes += waiting.Bytes
			if waiting.Oldest.Before(r.Oldest) {
				r.Oldest = waiting.Oldest
			}
		}
		merged[r.Address] = r
	}
	return slices.SortedFunc(maps.Values(merged), func(a, b inbox.Recipient) int { return a.Address.Compare(b.Address) }), nil
}

// Messages is like store.Messages, but appends the address's dead jobs.
func Messages(ctx context.Context, store inbox.Inspector, a inbox.Address) ([]inbox.Message, error) {
	all, err := store.Messages(ctx, a)
	if err != nil || !mayHavePool(a) {
		return all, err
	}
	dead, err := store.Messages(ctx, DeadOf(a))
	for _, m := range dead {
		m.Dead = true
		all = append(all, m)
	}
	return all, err
}

// WithoutFinished subtracts the entries for finished jobs, which are not messages, from the totals of a store. It
// leaves the totals unchanged if the store is not an [inbox.Meter].
func WithoutFinished(ctx context.Context, store inbox.Store, entries int, bytes int64) (int, int64, error) {
	meter, ok := inbox.As[inbox.Meter](store)
	if !ok {
		return entries, bytes, nil
	}
	finished, size, err := meter.RealmTotals(ctx, RealmFinished)
	return max(0, entries-finished), max(0, bytes-size), err
}
