package state

import (
	"bytes"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// A bucketID names a bucket that all processes share, or one process's variant of a bucket (see slots).
type bucketID struct {
	name string
	slot uint64
}

const sharedSlot = 0

// A table is the content of a log, in memory. Its values are never modified.
type table struct {
	buckets        map[bucketID]map[string][]byte
	size           int64 // roughly what the values would take in a new log
	hasDeletedKeys bool  // the log still has the keys of a deleted card
}

func newTable() *table { return &table{buckets: make(map[bucketID]map[string][]byte)} }

func (t *table) apply(c change) {
	values := t.buckets[c.bucket]
	if old, ok := values[c.key]; ok {
		t.size -= change{bucket: c.bucket, key: c.key, value: old}.size()
		t.hasDeletedKeys = t.hasDeletedKeys || store.HoldsCardKeys(c.bucket.name)
	}
	if c.kind == kindDelete {
		delete(values, c.key)
		if len(values) == 0 {
			delete(t.buckets, c.bucket)
		}
		return
	}
	if values == nil {
		values = make(map[string][]byte)
		t.buckets[c.bucket] = values
	}
	values[c.key] = bytes.Clone(c.value)
	t.size += c.size()
}

// items returns the items of a bucket whose key is at least from, in order.
func (t *table) items(b bucketID, from string) []inbox.Item {
	var items []inbox.Item
	for key, value := range t.buckets[b] {
		if key >= from {
			items = append(items, inbox.Item{Key: key, Value: value})
		}
	}
	slices.SortFunc(items, func(a, b inbox.Item) int { return strings.Compare(a.Key, b.Key) })
	return items
}

// snapshot returns changes that rebuild the table.
func (t *table) snapshot() []change {
	var changes []change
	for b, values := range t.buckets {
		for key, value := range values {
			changes = append(changes, change{kind: kindPut, bucket: b, key: key, value: value})
		}
	}
	return changes
}

// A batch collects the changes of the next frame.
type batch struct {
	changes []change
	latest  map[itemID]byte // the kind of each item's last change
}

type itemID struct {
	bucket bucketID
	key    string
}

func (p *batch) add(c change) {
	if p.latest == nil {
		p.latest = make(map[itemID]byte)
	}
	p.changes = append(p.changes, c)
	p.latest[itemID{c.bucket, c.key}] = c.kind
}

// exists reports whether a key will have a value once the batch has been applied to t.
func (p *batch) exists(t *table, b bucketID, key string) bool {
	if kind, ok := p.latest[itemID{b, key}]; ok {
		return kind == kindPut
	}
	_, ok := t.buckets[b][key]
	return ok
}
