package filestore

import (
	"maps"
	"sync"
)

// Usage is what some files count against the quotas.
type Usage struct {
	Files int   // including unfinished ones
	Bytes int64 // with an allowance for each record
}

func (u Usage) plus(v Usage) Usage  { return Usage{u.Files + v.Files, u.Bytes + v.Bytes} }
func (u Usage) minus(v Usage) Usage { return Usage{u.Files - v.Files, u.Bytes - v.Bytes} }

// A tally is the usage of all files, and of each source.
type tally struct {
	total   Usage
	sources map[Source]Usage
}

// add never goes below zero, since a node may remove a file that another has added since the last count.
func (t *tally) add(source Source, change Usage) {
	sum := func(u Usage) Usage {
		u = u.plus(change)
		return Usage{max(u.Files, 0), max(u.Bytes, 0)}
	}
	if t.total = sum(t.total); source == (Source{}) {
		return
	}
	if t.sources == nil {
		t.sources = make(map[Source]Usage)
	}
	if t.sources[source] = sum(t.sources[source]); t.sources[source].Bytes == 0 {
		delete(t.sources, source)
	}
}

// A ledger holds the last count of the records, and this node's changes since then. It is safe for
// concurrent use.
type ledger struct {
	mu      sync.Mutex
	current tally
	recent  tally // what has been added since the last count began
}

// change applies a change if check, which may be nil, accepts the present usage of all files and of the source.
func (l *ledger) change(source Source, change Usage, check func(total, own int64) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if check != nil {
		if err := check(l.current.total.Bytes, l.current.sources[source].Bytes); err != nil {
			return err
		}
	}
	if l.current.add(source, change); change.Bytes > 0 {
		l.recent.add(source, change)
	}
	return nil
}

// recount replaces the usage with the result of count, unless that fails. What was added meanwhile may count
// twice until the next time. Its calls must not overlap.
func (l *ledger) recount(count func(*tally) error) error {
	l.mu.Lock()
	l.recent = tally{}
	l.mu.Unlock()
	var counted tally
	err := count(&counted)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		total := counted.total.plus(l.recent.total)
		for source, u := range l.recent.sources {
			counted.add(source, u)
		}
		l.current = tally{total, counted.sources}
	}
	return err
}

// addedRecently returns the bytes that a source has added at this node since the last count began.
func (l *ledger) addedRecently(source Source) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.recent.sources[source].Bytes
}

func (l *ledger) total() Usage {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current.total
}

func (l *ledger) sources() map[Source]Usage {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.current.sources)
}
