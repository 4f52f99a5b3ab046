package inboxtest

import (
	"bytes"
	"context"
	"math"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
)

// This file has the cases of the optional methods that a relay uses for the logs of groups.

var (
	feed      = inbox.Address{Realm: 6, Name: "the id of a log has 32 bytes ..."}
	otherFeed = inbox.Address{Realm: 6, Name: "the id of a log has 32 bytes ../"}
)

// These have no exported interface. The stores that have them document them.
type (
	anchoredReader interface {
		Page(ctx context.Context, to inbox.Address, after uint64, maxBytes int) (*inbox.Entry, []*inbox.Entry, bool, error)
	}
	reserveWriter interface {
		PutReplacement(ctx context.Context, e *inbox.Entry, urgent bool, done func(inbox.Result))
	}
	logCounter interface {
		Logs() (n, limit int)
	}
)

// fillFeed puts entries of several sizes, of which some are deleted or expire, and returns the others. The oldest and
// the newest are among those that expire.
func (r *rig) fillFeed() (live []*inbox.Entry) {
	expires := r.clock.Now().Add(time.Minute)
	for n := range 21 {
		size := []int{1, 100, 3000}[n%3]
		e := &inbox.Entry{To: feed, From: alice, ID: inbox.ID{1, byte(n)}, Form: 1, Data: bytes.Repeat([]byte{byte(n)}, size)}
		if n%5 == 0 {
			e.Expires = expires
		}
		e.Seq = r.store(e)
		if n%7 == 2 {
			r.delete(feed, 1, e.Seq)
		} else if e.Expires.IsZero() {
			live = append(live, e)
		}
	}
	r.store(&inbox.Entry{To: otherFeed, From: alice, Data: []byte("other")})
	r.pass(expires)
	return live
}

func (r *rig) backwardPages() {
	r.sameEntries(r.pageBackwards(math.MaxUint64, 10, 1000), nil)
	want := r.fillFeed()
	for _, limits := range [][2]int{{1, 1 << 20}, {4, 1 << 20}, {100, 1}, {100, 3100}, {1 << 30, 1 << 20}} {
		r.sameEntries(r.pageBackwards(math.MaxUint64, limits[0], limits[1]), want)
	}
	r.sameEntries(r.pageBackwards(want[5].Seq, 3, 1<<20), want[:5])
	r.sameEntries(r.pageBackwards(want[5].Seq+1, 3, 1<<20), want[:6])
	r.sameEntries(r.pageBackwards(want[0].Seq, 3, 1<<20), nil)

	_, err := r.s.Lease(ctx, feed, r.clock.Now().Add(time.Hour), want[0].Seq)
	r.check(err)
	r.sameEntries(r.pageBackwards(math.MaxUint64, 1, 1<<20), want[1:])
}

// pageBackwards joins the pages of the feed that are before a number.
func (r *rig) pageBackwards(before uint64, limit, maxBytes int) (all []*inbox.Entry) {
	r.Helper()
	for {
		page, more, err := as[inbox.BackwardReader](r).PageBefore(ctx, feed, before, limit, maxBytes)
		r.check(err)
		switch {
		case len(page) > 1 && (len(page) > limit || sizeOf(page) > int64(maxBytes)):
			r.Fatalf("a page has %d entries and %d bytes, want at most %d and %d", len(page), sizeOf(page), limit, maxBytes)
		case len(page) == 0 && (more || len(all) > 0):
			r.Fatal("PageBefore has reported earlier entries, but returns none")
		case len(page) > 0 && page[len(page)-1].Seq >= before || len(all) > maxListed:
			r.Fatalf("the page before %d has the numbers %v", before, seqsOf(page))
		}
		all = append(page, all...)
		if !more {
			return all
		}
		before = all[0].Seq
	}
}

// rewrites compares a feed with a list, while entries are put, replaced, dropped and expire.
func (r *rig) rewrites() {
	rnd := r.o.rand(r.T)
	data := func(n int) []byte {
		return bytes.Repeat([]byte{byte(n)}, []int{1, 100, 100, 3000, 30_000}[rnd.IntN(5)])
	}
	bystander := &inbox.Entry{To: otherFeed, From: alice, ID: inbox.ID{2}, Data: []byte("other")}
	bystander.Seq = r.store(bystander)
	var want []*inbox.Entry
	for n := range 120 {
		e := &inbox.Entry{
			To: feed, From: []inbox.Address{alice, bob}[rnd.IntN(2)], ID: inbox.ID{1, byte(rnd.IntN(60))}, Data: data(n),
			Stored: r.clock.Now(), Expires: r.afterTicks(rnd.IntN(60)),
		}
		var replacements []*inbox.Entry
		for _, i := range rnd.Perm(len(want))[:min(len(want), rnd.IntN(3))] {
			replacement := &inbox.Entry{Seq: want[i].Seq, ID: want[i].ID, Flags: 1 + byte(rnd.IntN(3)), Data: data(n)}
			if rnd.IntN(5) == 0 {
				replacement.ID[0]++
			}
			replacements = append(replacements, replacement)
		}
		if n == 0 { // neither has an entry in this feed
			replacements = []*inbox.Entry{{Seq: bystander.Seq, ID: bystander.ID, Flags: 1}, {Seq: math.MaxUint64, Flags: 1}}
		}
		want = r.putAndReplace(want, e, inbox.Quota{Messages: 12, DropOldest: rnd.IntN(4) > 0}, replacements)

		if n%50 == 49 {
			r.reopenIfPersistent()
		}
		r.nextTick()
		want = slices.DeleteFunc(want, func(e *inbox.Entry) bool { return e.Expires.Before(r.tick) })
		r.sameEntries(r.list(feed, 0), want)
		r.count(feed, len(want), sizeOf(want))
		if _, ok := inbox.As[inbox.BackwardReader](r.s); ok {
			r.sameEntries(r.pageBackwards(math.MaxUint64, 1+rnd.IntN(8), 1+rnd.IntN(100_000)), want)
		}
	}
	r.sameEntries(r.list(otherFeed, 0), []*inbox.Entry{bystander})
	r.purge(1000)
	r.totals(len(want)+1, sizeOf(want)+int64(len(bystander.Data)))
}

// putAndReplace calls that method, and returns what the feed must hold afterwards.
func (r *rig) putAndReplace(want []*inbox.Entry, e *inbox.Entry, q inbox.Quota, replacements []*inbox.Entry) []*inbox.Entry {
	var arguments []*inbox.Entry
	for _, original := range append([]*inbox.Entry{e}, replacements...) {
		argument := *original
		argument.Data = slices.Clone(original.Data)
		arguments = append(arguments, &argument)
	}
	result := as[inbox.Rewriter](r).PutAndReplace(ctx, arguments[0], q, arguments[1:])
	for _, argument := range arguments {
		clear(argument.Data) // the store must not retain it
	}

	isRepeat := slices.ContainsFunc(want, func(old *inbox.Entry) bool { return old.From == e.From && old.ID == e.ID })
	equal(r, "Repeat", result.Repeat, isRepeat)
	if !isRepeat && len(want) == q.Messages && !q.DropOldest {
		r.isErr(result.Err, inbox.ErrInboxFull)
		return want
	}
	r.check(result.Err)
	if isRepeat {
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
	dropped := max(0, len(want)+1-q.Messages)
	sameSeqs(r, "dropped", seqsOf(result.Dropped), seqsOf(want[:dropped]))
	return append(want[dropped:], e)
}

func (r *rig) anchoredPages() {
	want, reader := r.fillFeed(), as[anchoredReader](r)
	for _, maxBytes := range []int{1, 3100, 1 << 20} {
		var all []*inbox.Entry
		var last inbox.Entry
		for more := true; more; {
			anchor, page, hasMore, err := reader.Page(ctx, feed, last.Seq, maxBytes)
			r.check(err)
			equal(r, "there is an anchor", anchor != nil, last.Seq != 0)
			equal(r, "the anchor is the entry that was asked for", anchor == nil || anchor.ID == last.ID, true)
			equal(r, "the page is within its limit", len(page) <= 1 || sizeOf(page) <= int64(maxBytes), true)
			all = append(all, page...)
			more = hasMore && len(page) > 0 && len(all) <= len(want)
			if more {
				last = *all[len(all)-1]
			}
		}
		r.sameEntries(all, want)
	}
	r.delete(feed, 1, want[0].Seq)
	anchor, _, _, err := reader.Page(ctx, feed, want[0].Seq, 1)
	r.check(err)
	equal(r, "anchor of a deleted entry", anchor, nil)
}

// reservedPuts checks that PutReplacement is like Put in a store that has room.
func (r *rig) reservedPuts() {
	var want []*inbox.Entry
	for _, urgent := range []bool{false, true} {
		e := &inbox.Entry{To: feed, From: alice, Data: []byte("roster"), Stored: r.clock.Now()}
		res := r.await(func(done func(inbox.Result)) { as[reserveWriter](r).PutReplacement(ctx, e, urgent, done) })
		r.check(res.Err)
		e.Seq = res.Seq
		want = append(want, e)
	}
	r.sameEntries(r.list(feed, 0), want)
}

func (r *rig) logCounts() {
	logs := func(want int) {
		r.Helper()
		n, limit := as[logCounter](r).Logs()
		equal(r, "logs", n, want)
		equal(r, "their limit leaves room", limit > n, true)
	}
	logs(0)
	r.fill(1)
	r.store(&inbox.Entry{To: feed, From: alice})
	r.store(&inbox.Entry{To: feed, From: alice})
	seq := r.store(&inbox.Entry{To: otherFeed, From: alice})
	logs(2)
	r.reopenIfPersistent()
	logs(2)
	r.delete(otherFeed, 1, seq)
	logs(1)
}

func (r *rig) trustedClock() {
	equal(r, "a new store doubts the clock", as[expiry.Doubter](r).DoubtsClock(), false)
}

func (r *rig) newestEntries() {
	r.store(&inbox.Entry{To: feed, From: alice, Data: []byte("old")})
	r.store(&inbox.Entry{To: feed, From: alice, Data: []byte("new")})
	e, err := as[expiry.NewestReader](r).Newest(ctx, feed)
	r.check(err)
	equal(r, "Newest returns the last entry", e != nil && string(e.Data) == "new", true)
	e, err = as[expiry.NewestReader](r).Newest(ctx, otherFeed)
	r.check(err)
	equal(r, "an empty log has a newest entry", e != nil, false)
}

func (r *rig) extension() {
	expires := r.afterTicks(1)
	seq := r.store(&inbox.Entry{To: feed, From: alice, Data: []byte("entry"), Expires: expires})
	r.check(as[expiry.Extender](r).Extend(ctx, false, true, expires.Add(time.Hour)))
	r.pass(expires)
	r.has(feed, seq)
	r.reopenIfPersistent()
	r.has(feed, seq)
}
