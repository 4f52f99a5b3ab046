package inboxtest

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// A feedStore has the optional methods that a relay uses for the feeds of groups. See inbox.Memory.
type feedStore interface {
	PageBefore(ctx context.Context, to inbox.Address, before uint64, limit, maxBytes int) ([]*inbox.Entry, bool, error)
	PutAndReplace(ctx context.Context, e *inbox.Entry, q inbox.Quota, replacements []*inbox.Entry) inbox.Result
}

var feed = inbox.Address{Realm: 6, Name: "the id of a log has 32 bytes ..."}

// feeds compares a feedStore with a list, while entries are put, replaced, dropped and expire.
func (r *rig) feeds() {
	if _, ok := r.s.(feedStore); !ok {
		r.Skip("no PageBefore or PutAndReplace")
	}
	rnd := r.o.rand(r.T)
	data := func(n int) []byte {
		return bytes.Repeat([]byte{byte(n)}, []int{1, 100, 100, 3000, 30_000}[rnd.IntN(5)])
	}
	var want []*inbox.Entry
	for n := range 120 {
		e := &inbox.Entry{
			To: feed, From: []inbox.Address{alice, bob}[rnd.IntN(2)], ID: inbox.ID{1, byte(rnd.IntN(60))}, Data: data(n),
			Stored: r.clock.Now(), Expires: r.clock.Now().Add(time.Duration(1+rnd.IntN(60)) * time.Second),
		}
		var replacements []*inbox.Entry
		for _, i := range rnd.Perm(len(want))[:min(len(want), rnd.IntN(3))] {
			replacement := &inbox.Entry{Seq: want[i].Seq, ID: want[i].ID, Flags: 1 + byte(rnd.IntN(3)), Data: data(n)}
			if rnd.IntN(5) == 0 {
				replacement.ID[0]++
			}
			replacements = append(replacements, replacement)
		}
		want = r.putAndReplace(want, e, inbox.Quota{Messages: 12, DropOldest: rnd.IntN(4) > 0}, replacements)

		if r.o.Reopen != nil && n%50 == 49 {
			r.s = r.o.Reopen(r.T, r.s)
		}
		r.clock.Advance(time.Second)
		want = slices.DeleteFunc(want, func(e *inbox.Entry) bool { return !e.Expires.After(r.clock.Now()) })
		r.count(feed, len(want), sizeOf(want))
		r.sameEntries(r.list(feed, 0), want)
		r.sameEntries(r.pageBackwards(1+rnd.IntN(8), rnd.IntN(100_000)), want)
	}
	r.purge(1000)
	r.totals(len(want), sizeOf(want))
}

// putAndReplace calls that method, and returns what the feed must hold afterwards.
func (r *rig) putAndReplace(want []*inbox.Entry, e *inbox.Entry, q inbox.Quota, replacements []*inbox.Entry) []*inbox.Entry {
	result := r.s.(feedStore).PutAndReplace(ctx, e, q, replacements)
	isRepeat := slices.ContainsFunc(want, func(old *inbox.Entry) bool { return old.From == e.From && old.ID == e.ID })
	equal(r, "Repeat", result.Repeat, isRepeat)
	if !isRepeat && len(want) == q.Messages && !q.DropOldest {
		r.isErr(result.Err, inbox.ErrInboxFull)
		return want
	}
	if r.check(result.Err); isRepeat {
		return want
	}
	for _, old := range want {
		for _, with := range replacements {
			if old.Seq == with.Seq && old.ID == with.ID && old.Flags == 0 {
				old.Flags, old.Data = with.Flags, with.Data
			}
		}
	}
	e.Seq = result.Seq
	return append(want[max(0, len(want)+1-q.Messages):], e)
}

// pageBackwards joins all pages of the feed.
func (r *rig) pageBackwards(limit, maxBytes int) (all []*inbox.Entry) {
	for before := uint64(math.MaxUint64); ; before = all[0].Seq {
		page, more, err := r.s.(feedStore).PageBefore(ctx, feed, before, limit, maxBytes)
		r.check(err)
		equal(r, "the page is within its limits", len(page) <= 1 || len(page) <= limit && sizeOf(page) <= int64(maxBytes), true)
		equal(r, "a page that was announced is empty", len(page) == 0 && (more || len(all) > 0), false)
		if all = append(page, all...); !more {
			return all
		}
	}
}

func (r *rig) sameEntries(got, want []*inbox.Entry) {
	r.Helper()
	equal(r, "numbers", fmt.Sprint(seqsOf(got)), fmt.Sprint(seqsOf(want)))
	for i := range got {
		sameEntry(r, got[i], want[i])
	}
}

func sizeOf(entries []*inbox.Entry) (size int64) {
	for _, e := range entries {
		size += int64(len(e.Data))
	}
	return size
}
