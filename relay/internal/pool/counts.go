package pool

import (
	"errors"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/poolstore"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file keeps the counts of jobs in the State.

const (
	poolNameSize = 32

	// sharePeriod is how long a source is charged for a count, once the State is nearly full.
	sharePeriod = time.Hour

	// For more than fewJobs jobs, it is cheaper to check first whether their pool has any counts.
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

func (t *Table) hasCounts(a msg.Address) (bool, error) {
	for item, err := range t.config.State.Range(t.config.Context, poolstore.CountsBucket, a.Name) {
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
	return poolstore.InParallel(jobs, func(j *job) error {
		value, ok, err := t.config.State.Get(t.config.Context, poolstore.CountsBucket, countKey(a, j.key))
		if ok {
			j.load(value)
		}
		return err
	})
}

// saveCounts writes the result of countOf for each job, unless the State already has that count. If there is no room
// for a count, it is kept only in memory.
func (d *dispatcher) saveCounts(jobs []*job, countOf func(*job) count) error {
	t := d.table
	var changed []*job
	for _, j := range jobs {
		if countOf(j) != j.saved {
			changed = append(changed, j)
		}
	}
	return poolstore.InParallel(changed, func(j *job) (err error) {
		key, c := countKey(d.address, j.key), countOf(j)
		switch {
		case c == count{}:
			err = t.config.State.Delete(t.config.Context, poolstore.CountsBucket, key)
		case j.saved == count{} && !t.stateShare.AllowIn(t.config.State, d.terms.Source, len(key)+countSize, sharePeriod):
			return nil
		default:
			err = t.config.State.Put(t.config.Context, poolstore.CountsBucket, key, c.encode(j.stored))
		}
		if errors.Is(err, inbox.ErrStorageFull) {
			t.config.StoreFailed(err)
			return nil
		}
		if err == nil {
			j.saved = c
		}
		return err
	})
}

func (t *Table) sweepCounts() error {
	ctx := t.config.Tasks.Context()
	for item, err := range t.config.State.Range(ctx, poolstore.CountsBucket, "") {
		if err != nil {
			return err
		}
		a, key, ok := parseCountKey(item.Key)
		if !ok {
			continue
		}
		results, err := t.probe(a, []jobKey{key})
		if err == nil && errors.Is(results[0].Err, inbox.ErrInboxFull) {
			err = t.config.State.Delete(ctx, poolstore.CountsBucket, item.Key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
