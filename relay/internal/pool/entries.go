package pool

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/poolstore"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file contains the pool's helpers for using the inbox store.

// readEach calls found for each visible entry whose number is in seqs, which must be sorted. It reads consecutive
// entries in one pass, and starts a new pass when it meets an entry that is not wanted.
func (t *Table) readEach(a msg.Address, seqs []uint64, found func(*inbox.Entry)) error {
	for len(seqs) > 0 {
		isAtEnd := true
		for e, err := range t.config.Inbox.Entries(t.config.Context, a, seqs[0]) {
			if err != nil {
				return err
			}
			i, isWanted := slices.BinarySearch(seqs, e.Seq)
			if isWanted {
				found(e)
				i++
			}
			seqs = seqs[i:]
			if !isWanted || len(seqs) == 0 {
				isAtEnd = false
				break
			}
		}
		if isAtEnd {
			break
		}
	}
	return nil
}

// readOne returns the entry with the number seq, or nil if that entry is not visible.
func (t *Table) readOne(a msg.Address, seq uint64) (found *inbox.Entry, err error) {
	err = t.readEach(a, []uint64{seq}, func(e *inbox.Entry) { found = e })
	return found, err
}

func (t *Table) readJobs(a msg.Address, handovers []*handover) error {
	bySeq := make(map[uint64]*handover, len(handovers))
	for _, h := range handovers {
		if h.entry == nil {
			bySeq[h.seq] = h
		}
	}
	return t.readEach(a, slices.Sorted(maps.Keys(bySeq)), func(e *inbox.Entry) { bySeq[e.Seq].entry = e })
}

// putAll makes several puts at once, and waits for their results.
func (t *Table) putAll(entries []*inbox.Entry, quota inbox.Quota) []inbox.Result {
	results := make([]inbox.Result, len(entries))
	var pending sync.WaitGroup
	pending.Add(len(entries))
	for i, e := range entries {
		t.config.Inbox.Put(t.config.Context, e, quota, func(r inbox.Result) {
			results[i] = r
			pending.Done()
		})
	}
	pending.Wait()
	return results
}

// probe finds out which of the keys have an entry in an inbox. It does so by putting entries with those senders and
// IDs under a quota that they cannot fit. A result has Repeat set if the inbox has an entry with that key.
func (t *Table) probe(a msg.Address, keys []jobKey) ([]inbox.Result, error) {
	data, now := []byte{0, 0}, time.Now()
	entries := make([]*inbox.Entry, len(keys))
	for i, key := range keys {
		entries[i] = &inbox.Entry{To: a, From: key.from, ID: key.id, Data: data, Stored: now}
	}
	results := t.putAll(entries, inbox.Quota{Bytes: 1})
	var failure error
	for _, r := range results {
		if a.Realm != poolstore.RealmFinished {
			t.config.Router.CountDisplaced(r, msg.ID{})
		}
		if r.Err != nil && !isFull(r.Err) {
			failure = r.Err
		}
	}
	return results, failure
}

func isFull(err error) bool {
	return errors.Is(err, inbox.ErrInboxFull) || errors.Is(err, inbox.ErrStorageFull)
}
