package recordstore

import (
	"cmp"
	"context"
	"time"
)

// Usage is what the records of some keys count against the limit.
type Usage struct {
	Keys  int
	Bytes int64
}

// Limit returns the room for all records.
func (t *Table) Limit() int64 { return t.ledger.limit }

// Sources returns the usage of each network, and of each source that has no recorded network.
func (t *Table) Sources() map[Source]Usage {
	sources := make(map[Source]Usage)
	t.ledger.each(func(_ Key, s summary) {
		source := cmp.Or(s.network, s.source)
		sum := sources[source]
		sources[source] = Usage{Keys: sum.Keys + 1, Bytes: sum.Bytes + s.cost}
	})
	delete(sources, Source{})
	return sources
}

// A Filter selects the keys that match all of its non-zero fields.
type Filter struct {
	Source Source    // or a network
	Since  time.Time // the key is known to have had no records before this second
}

func (f Filter) selects(s summary) bool {
	isFromSource := f.Source == Source{} || f.Source == s.source || f.Source == s.network
	isNew := f.Since.IsZero() || s.created != 0 && s.created >= f.Since.Unix()
	return isFromSource && isNew
}

// EraseUnused deletes the records of the keys that have not logged in for the duration d. A dry run only counts them.
func (t *Table) EraseUnused(ctx context.Context, d time.Duration, dryRun bool) (Usage, error) {
	unused, _ := t.ledger.due(d)
	return t.eraseUnused(ctx, unused, d, dryRun)
}

// EraseSelected deletes all records of the keys that a filter selects, and returns the number of those keys.
func (t *Table) EraseSelected(ctx context.Context, f Filter) (erased int, err error) {
	var keys []Key
	t.ledger.each(func(key Key, s summary) {
		if f.selects(s) {
			keys = append(keys, key)
		}
	})
	for _, key := range keys {
		if err := t.Erase(ctx, key); err != nil {
			return erased, err
		}
		erased++
	}
	return erased, nil
}
