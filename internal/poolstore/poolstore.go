// Package poolstore knows where a relay's stores keep what belongs to a pool (spec pools.md, "In the store"). The relay and the
// tools for operators use it to list and erase a key's data as a whole, whether or not the relay is running.
package poolstore

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
)

// The realms of dead and finished jobs, which package relay documents.
const (
	RealmDead     inbox.Realm = 8
	RealmFinished inbox.Realm = 9
)

// CountsBucket has the counts of jobs in the State. Each key begins with the name of its pool.
const CountsBucket = "pool-jobs"

// DeadOf returns the inbox that has the dead jobs of a pool.
func DeadOf(a inbox.Address) inbox.Address { return inbox.Address{Realm: RealmDead, Name: a.Name} }

// FinishedOf returns the inbox that has the finished jobs of a pool.
func FinishedOf(a inbox.Address) inbox.Address {
	return inbox.Address{Realm: RealmFinished, Name: a.Name}
}

func mayHavePool(a inbox.Address) bool {
	_, isKey := a.Key()
	return isKey && a.Realm == expiry.LetterRealm
}

// LoadCounts returns a pool's items in CountsBucket.
func LoadCounts(ctx context.Context, state inbox.State, a inbox.Address) (map[string][]byte, error) {
	counts := make(map[string][]byte)
	for item, err := range state.Range(ctx, CountsBucket, a.Name) {
		if err != nil {
			return nil, err
		}
		if !strings.HasPrefix(item.Key, a.Name) {
			break
		}
		counts[item.Key] = item.Value
	}
	return counts, nil
}

// Erase calls empty for each inbox of an address, and deletes the counts of its jobs. It returns the number of deleted messages,
// which includes dead jobs.
func Erase(
	ctx context.Context, state inbox.State, a inbox.Address, empty func(context.Context, inbox.Address) (int, error),
) (int, error) {
	n, err := empty(ctx, a)
	if err != nil || !mayHavePool(a) {
		return n, err
	}
	dead, err := empty(ctx, DeadOf(a))
	if err == nil {
		_, err = empty(ctx, FinishedOf(a))
	}
	if err == nil {
		err = eraseCounts(ctx, state, a)
	}
	return n + dead, err
}

func eraseCounts(ctx context.Context, state inbox.State, a inbox.Address) error {
	counts, err := LoadCounts(ctx, state, a)
	if err != nil {
		return err
	}
	return InParallel(slices.Collect(maps.Keys(counts)), func(key string) error { return state.Delete(ctx, CountsBucket, key) })
}

// parallelCalls is how many calls of the State a batch makes at once, so that they share syncs and round trips.
const parallelCalls = 64

// InParallel calls f, which uses the State, for all items. It returns the first error.
func InParallel[T any](items []T, f func(T) error) error {
	if len(items) == 1 {
		return f(items[0])
	}
	errs := make([]error, len(items))
	slots := make(chan struct{}, parallelCalls)
	var running sync.WaitGroup
	for i, item := range items {
		slots <- struct{}{}
		running.Go(func() {
			errs[i] = f(item)
			<-slots
		})
	}
	running.Wait()
	return cmp.Or(errs...)
}
