package inboxtest

import (
	"math"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// until stores an entry from alice to bob that expires after d.
func (r *rig) until(d time.Duration) uint64 {
	r.Helper()
	return r.store(&inbox.Entry{To: bob, From: alice, Data: []byte("x"), Expires: r.clock.Now().Add(d)})
}

func (r *rig) expiry() {
	end := r.clock.Now().Add(time.Minute)
	head := r.store(&inbox.Entry{To: bob, From: alice, Data: []byte("x"), Expires: end})
	never, late := r.fill(1)[0], r.until(2*time.Minute)
	bare := r.store(&inbox.Entry{To: bob, From: alice, Expires: end.Round(0)}) // without a monotonic reading
	r.advanceTo(end.Add(-time.Second))
	r.has(bob, head, never, late, bare)
	equal(r, "purged", len(r.purge(10)), 0)
	r.pass(end)
	r.has(bob, never, late) // an expired head holds nothing up
	r.count(bob, 2, 2)
	r.totals(4, 3)
	r.lease(time.Hour, nil, head, bare)
	equal(r, "purged", len(r.purge(10)), 2)
	r.totals(2, 2)
	r.clock.Advance(time.Hour)
	r.has(bob, never)
	r.delete(bob, 1, late) // it is there until it is purged
	equal(r, "purged", len(r.purge(10)), 0)
	r.totals(1, 1)
}

func (r *rig) expiryMeanwhile() {
	first, second := r.until(time.Hour), r.until(time.Second)
	third := r.until(time.Hour)
	var got []uint64
	for e, err := range r.s.Entries(ctx, bob, 0) {
		r.check(err)
		got = append(got, e.Seq)
		if e.Seq == first {
			r.clock.Advance(2 * time.Second)
		}
		if e.Seq == second {
			r.Fatal("Entries has yielded an entry that expired during the loop")
		}
		if len(got) > 2 {
			break
		}
	}
	sameSeqs(r, "entries", got, []uint64{first, third})
}

func (r *rig) expiredQuota() {
	q := inbox.Quota{Messages: 3, Bytes: 3, PerSender: 3}
	e := &inbox.Entry{To: bob, From: alice, Data: []byte("x")}
	gone := []uint64{r.until(time.Second), r.until(2 * time.Second)}
	kept := r.until(time.Hour)
	elsewhere := r.store(&inbox.Entry{To: carol, From: alice, Expires: r.clock.Now().Add(time.Second)})
	r.isErr(r.put(e, inbox.Quota{Messages: 3}).Err, inbox.ErrInboxFull)
	r.clock.Advance(3 * time.Second)

	q.DropOldest = true
	var reported []uint64
	for range 2 {
		res := r.put(e, q)
		r.check(res.Err)
		equal(r, "dropped", len(res.Dropped), 0)
		reported = append(reported, seqsOf(res.Expired)...)
		for _, e := range res.Expired {
			if e.Data != nil || e.To != bob || e.From != alice {
				r.Fatalf("Result.Expired must have entries of the same recipient, without Data: got %+v", e)
			}
		}
	}
	refused := r.put(e, q)
	r.isErr(refused.Err, inbox.ErrSenderQuota)
	r.count(bob, 3, 3)
	r.delete(carol, 1, elsewhere)
	reported = slices.Concat(reported, seqsOf(refused.Expired), seqsOf(r.purge(10)))
	slices.Sort(reported)
	sameSeqs(r, "expired, each reported once", reported, gone)
	equal(r, "first entry", r.list(bob, 0)[0].Seq, kept)
	r.totals(3, 3)
}

func (r *rig) times() {
	now := r.clock.Now()
	var want []*inbox.Entry
	for _, e := range []*inbox.Entry{
		{Stored: time.Date(1971, 1, 1, 0, 0, 0, 0, time.UTC)},
		{Stored: now.Add(-1), Expires: now.Add(time.Hour + 123_456_789)},
		{Expires: now.Add(time.Hour).In(time.FixedZone("west", -5*3600))},
		{Expires: distantFuture.Add(-time.Second)},
		{Expires: now.Add(math.MaxInt64)},                        // the longest lifetime that can be configured
		{Expires: now.Add(math.MaxInt64).Add(math.MaxInt64 / 4)}, // that of a group's roster then
	} {
		e.To, e.From = bob, alice
		res := r.put(e, inbox.Quota{})
		if res.Err != nil {
			r.Fatalf("an entry that expires at %v: %v", e.Expires, res.Err)
		}
		e.Seq = res.Seq
		want = append(want, e)
	}
	equal(r, "purged", len(r.purge(10)), 0)
	r.sameEntries(r.list(bob, 0), want)

	// One that comes too late evicts nothing.
	for _, past := range []time.Time{now.Add(-mayBeLater), want[0].Stored} {
		res := r.put(&inbox.Entry{To: bob, From: alice, Expires: past}, inbox.Quota{Messages: 1, DropOldest: true})
		r.isErr(res.Err, inbox.ErrExpired)
	}
	r.has(bob, seqsOf(want)...)
}

func (r *rig) purges() {
	const recipients, each = 20, 15
	for i := range recipients {
		to := inbox.Address{Name: string(rune('a' + i))}
		for j := range each {
			e := &inbox.Entry{To: to, From: alice, ID: inbox.ID{byte(i), byte(j)}, Data: []byte("xx")}
			if j%3 != 0 {
				e.Expires = r.clock.Now().Add(time.Duration(j) * time.Minute)
			}
			r.store(e)
		}
	}
	equal(r, "purged", len(r.purge(1000)), 0)
	r.clock.Advance(each * time.Minute)
	seen := make(map[inbox.ID]bool)
	total := 0
	for _, limit := range []int{1, 7, 150, 1000, 1000} {
		left := recipients*each*2/3 - total
		es := r.purge(limit)
		equal(r, "purged at once", len(es), min(left, limit))
		total += len(es)
		for _, e := range es {
			if e.Data != nil || e.ID[1]%3 == 0 || seen[e.ID] {
				r.Fatalf("purged %+v", e)
			}
			seen[e.ID] = true
		}
		r.totals(recipients*each-total, int64(2*(recipients*each-total)))
	}
	r.count(inbox.Address{Name: "a"}, each/3, 2*each/3)
}
