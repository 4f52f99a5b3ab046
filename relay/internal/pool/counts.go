package pool

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file keeps the counts of jobs in the State.

const (
	countsBucket = "pool-jobs"
	poolNameSize = 32

	// sharePeriod is for how long a source is charged for a count, once the State is nearly full.
	sharePeriod = time.Hour

	// parallelCalls is how many calls of the State a batch makes at once, so that they share syncs and round trips.
	parallelCalls = 64

	// For more than fewJobs, it pays to ask first whether their pool has any counts.
	fewJobs = 4
)

func countKey(a msg.Address, key jobKey) string {
	return a.Name + string([]byte{byte(key.from.Realm)}) + key.from.Name + string(key.id[:])
}

// parseCountKey is the inverse of countKey.
func parseCountKey(s string) (a msg.Address, key jobKey, ok bool) {
	idStart := len(s) - len(key.id)
	if idStart <= poolNameSize {
		return a, key, false
	}
	key.from = msg.Address{Realm: msg.Realm(s[poolNameSize]), Name: s[poolNameSize+1 : idStart]}
	copy(key.id[:], s[idStart:])
	return msg.Address{Realm: expiry.LetterRealm, Name: s[:poolNameSize]}, key, true
}

// loadCounts returns the items of a pool.
func (t *Table) loadCounts(ctx context.Context, a msg.Address) (map[string][]byte, error) {
	counts := make(map[string][]byte)
	for item, err := range t.config.State.Range(ctx, countsBucket, a.Name) {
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

func (t *Table) hasCounts(a msg.Address) (bool, error) {
	for item, err := range t.config.State.Range(t.config.Context, countsBucket, a.Name) {
		return err == nil && strings.HasPrefix(item.Key, a.Name), err
	}
	return false, nil
}

// refreshCounts reads the counts of jobs, which another node may have changed.
func (t *Table) refreshCounts(a msg.Address, jobs []*job) error {
	if len(jobs) > fewJobs {
		if found, err := t.hasCounts(a); !found {
			return err
		}
	}
	return inParallel(jobs, func(j *job) error {
		value, ok, err := t.config.State.Get(t.config.Context, countsBucket, countKey(a, j.key))
		if ok {
			j.load(value)
		}
		return err
	})
}

// saveCounts writes the result of countOf for each job, unless the State has it. A count that is refused is only in memory.
func (d *dispatcher) saveCounts(jobs []*job, countOf func(*job) count) {
	t := d.table
	var changed []*job
	for _, j := range jobs {
		if countOf(j) != j.saved {
			changed = append(changed, j)
		}
	}
	t.config.StoreFailed(inParallel(changed, func(j *job) (err error) {
		key, c := countKey(d.address, j.key), countOf(j)
		switch {
		case c == count{}:
			err = t.config.State.Delete(t.config.Context, countsBucket, key)
		case j.saved == count{} && !t.stateShare.AllowIn(t.config.State, d.terms.Source, len(key)+countSize, sharePeriod):
			return nil
		default:
			err = t.config.State.Put(t.config.Context, countsBucket, key, c.encode(j.stored))
		}
		if err == nil {
			j.saved = c
		}
		return err
	}))
}

// EraseCounts deletes the counts of a pool's jobs.
func (t *Table) EraseCounts(ctx context.Context, a msg.Address) error {
	counts, err := t.loadCounts(ctx, a)
	if err != nil {
		return err
	}
	return inParallel(slices.Collect(maps.Keys(counts)), func(key string) error {
		return t.config.State.Delete(ctx, countsBucket, key)
	})
}

// sweepCounts deletes the counts of the jobs that have expired or were erased.
func (t *Table) sweepCounts() error {
	ctx := t.config.Tasks.Context()
	for item, err := range t.config.State.Range(ctx, countsBucket, "") {
		if err != nil {
			return err
		}
		a, key, ok := parseCountKey(item.Key)
		if !ok {
			continue
		}
		results, err := t.probe(a, []jobKey{key})
		if err == nil && errors.Is(results[0].Err, inbox.ErrInboxFull) {
			err = t.config.State.Delete(ctx, countsBucket, item.Key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// inParallel calls f for all items, and returns the first error.
func inParallel[T any](items []T, f func(T) error) error {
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
