package inboxtest

import (
	"errors"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// This file has the cases in which a store must not add an entry: it exceeds a quota, or repeats another.

func (r *rig) quotas() {
	entry := func(size int) *inbox.Entry { return &inbox.Entry{To: bob, From: alice, Data: make([]byte, size)} }
	for _, c := range []struct {
		name    string
		sizes   []int // what is there
		size    int   // the new one
		q       inbox.Quota
		err     error
		dropped int
	}{
		{"no bounds", []int{1, 2}, 1 << 20, inbox.Quota{}, nil, 0},
		{"room for one", []int{1, 1}, 1, inbox.Quota{Messages: 3}, nil, 0},
		{"full", []int{1, 1, 1}, 1, inbox.Quota{Messages: 3}, inbox.ErrInboxFull, 0},
		{"more than full", []int{1, 1, 1}, 1, inbox.Quota{Messages: 1}, inbox.ErrInboxFull, 0},
		{"drop one", []int{1, 1, 1}, 1, inbox.Quota{Messages: 3, DropOldest: true}, nil, 1},
		{"drop several", []int{1, 1, 1}, 1, inbox.Quota{Messages: 1, DropOldest: true}, nil, 3},
		{"bytes to the last", []int{4, 4}, 2, inbox.Quota{Bytes: 10}, nil, 0},
		{"a byte too many", []int{4, 4}, 3, inbox.Quota{Bytes: 10}, inbox.ErrInboxFull, 0},
		{"no bytes in a full one", []int{5, 5}, 0, inbox.Quota{Bytes: 10}, nil, 0},
		{"drop bytes", []int{1, 1, 8}, 2, inbox.Quota{Bytes: 10, DropOldest: true}, nil, 2},
		{"drop empty ones on the way", []int{0, 5, 5}, 5, inbox.Quota{Bytes: 10, DropOldest: true}, nil, 2},
		{"drop all", []int{1, 1, 8}, 10, inbox.Quota{Bytes: 10, DropOldest: true}, nil, 3},
		{"too large by itself", []int{1, 1}, 11, inbox.Quota{Bytes: 10, DropOldest: true}, inbox.ErrInboxFull, 0},
		{"too large for an empty one", nil, 11, inbox.Quota{Bytes: 10}, inbox.ErrInboxFull, 0},
		{"both", []int{1, 9}, 5, inbox.Quota{Messages: 2, Bytes: 10, DropOldest: true}, nil, 2},
		{"sender", []int{1, 1}, 1, inbox.Quota{PerSender: 2}, inbox.ErrSenderQuota, 0},
		{"sender and drop", []int{1, 1}, 1, inbox.Quota{PerSender: 2, Messages: 2, DropOldest: true}, inbox.ErrSenderQuota, 0},
	} {
		var there []uint64
		var sum int64
		for _, size := range c.sizes {
			there = append(there, r.store(entry(size)))
			sum += int64(size)
		}
		res := r.put(entry(c.size), c.q)
		if !errors.Is(res.Err, c.err) {
			r.Fatalf("%s: got %v, want %v", c.name, res.Err, c.err)
		}
		sameSeqs(r, c.name+": dropped", seqsOf(res.Dropped), there[:c.dropped])
		for i, d := range res.Dropped {
			sum -= int64(c.sizes[i])
			if d.Data != nil || d.To != bob || d.From != alice {
				r.Fatalf("%s: dropped %+v", c.name, d)
			}
		}
		there = there[c.dropped:]
		if res.Err == nil {
			there = append(there, res.Seq)
			sum += int64(c.size)
		}
		r.has(bob, there...)
		r.count(bob, len(there), sum)
		r.delete(bob, len(there), there...)
	}
	r.totals(0, 0)
}

// specQuotas are default quotas of spec "inbox", met and exceeded by one.
func (r *rig) specQuotas() {
	q := inbox.Quota{Messages: 500, DropOldest: true}
	var seqs []uint64
	for range 501 {
		res := r.put(&inbox.Entry{To: bob, From: alice, Data: []byte("m")}, q)
		r.check(res.Err)
		if len(seqs) == 500 {
			sameSeqs(r, "dropped by the 501st", seqsOf(res.Dropped), seqs[:1])
		}
		seqs = append(seqs, res.Seq)
	}
	r.has(bob, seqs[1:]...)

	q = inbox.Quota{Messages: 10_000, Bytes: 64 << 20, PerSender: 1_000}
	for range 1_000 {
		r.check(r.put(&inbox.Entry{To: carol, From: alice}, q).Err)
	}
	r.isErr(r.put(&inbox.Entry{To: carol, From: alice}, q).Err, inbox.ErrSenderQuota)
	r.check(r.put(&inbox.Entry{To: carol, From: bob}, q).Err)
	r.check(r.put(&inbox.Entry{To: alice, From: alice}, q).Err)
	r.delete(carol, 1, r.list(carol, 0)[0].Seq)
	r.check(r.put(&inbox.Entry{To: carol, From: alice}, q).Err)
	r.isErr(r.put(&inbox.Entry{To: carol, From: alice}, q).Err, inbox.ErrSenderQuota)
}

func (r *rig) senderTotals() {
	q := inbox.Quota{SenderTotal: 3}
	put := func(to, from inbox.Address, d time.Duration, q inbox.Quota, want error) (seq uint64) {
		r.Helper()
		e := &inbox.Entry{To: to, From: from, Data: []byte("x")}
		if d != 0 {
			e.Expires = r.clock.Now().Add(d)
		}
		res := r.put(e, q)
		r.isErr(res.Err, want)
		return res.Seq
	}
	put(alice, alice, 0, inbox.Quota{}, nil) // put without it, so not counted
	toBob := put(bob, alice, 0, q, nil)
	put(carol, alice, time.Minute, q, nil)
	put(alice, alice, time.Hour, q, nil)
	for _, to := range []inbox.Address{alice, bob, carol, {Realm: 2, Name: "dave"}} {
		put(to, alice, 0, q, inbox.ErrSenderQuota)
	}
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, nil)
	put(bob, inbox.Address{Realm: 2, Name: "alice"}, 0, q, nil) // another sender
	put(bob, carol, 0, q, nil)

	// What is deleted or has expired makes room, purged or not; what was refused
	// took none.
	put(bob, alice, 0, q, inbox.ErrSenderQuota)
	r.delete(bob, 1, toBob)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4, Messages: 1}, inbox.ErrInboxFull)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, nil)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, inbox.ErrSenderQuota)
	r.clock.Advance(time.Minute + mayBeLater)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, nil)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, inbox.ErrSenderQuota)
	equal(r, "purged", len(r.purge(10)), 1)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, inbox.ErrSenderQuota)
	r.clock.Advance(time.Hour)
	equal(r, "purged", len(r.purge(10)), 1)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, nil)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, inbox.ErrSenderQuota)

	// A repeat is no other entry, and dropping makes room, but not for the one
	// that drops.
	id := &inbox.Entry{To: carol, From: carol, ID: inbox.ID{1}}
	r.isErr(r.put(id, q).Err, nil)
	equal(r, "repeat", r.put(id, inbox.Quota{SenderTotal: 1}).Repeat, true)
	full := inbox.Quota{SenderTotal: 2, Messages: 1, DropOldest: true}
	r.isErr(r.put(&inbox.Entry{To: carol, From: carol}, full).Err, inbox.ErrSenderQuota)
	equal(r, "dropped", len(r.put(&inbox.Entry{To: carol, From: bob}, full).Dropped), 1)
	put(carol, carol, 0, inbox.Quota{SenderTotal: 2}, nil)

	if r.o.Reopen != nil {
		r.s = r.o.Reopen(r.T, r.s)
		put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, inbox.ErrSenderQuota)
		put(bob, alice, 0, inbox.Quota{SenderTotal: 5}, nil)
	}
}

func (r *rig) repeats() {
	id := inbox.ID{7}
	e := &inbox.Entry{To: bob, From: alice, ID: id, Data: []byte("first")}
	seq := r.store(e)
	again := *e
	again.Data = []byte("second")
	if res := r.put(&again, inbox.Quota{}); res.Err != nil || !res.Repeat || res.Seq != seq {
		r.Fatalf("repeat of entry %d: got %+v", seq, res)
	}
	equal(r, "data", string(r.list(bob, 0)[0].Data), "first")
	r.lease(time.Hour, []uint64{seq}, seq)
	equal(r, "repeat of a leased one", r.put(e, inbox.Quota{}).Repeat, true)

	r.store(&inbox.Entry{To: bob, From: carol, ID: id})
	r.store(&inbox.Entry{To: bob, From: alice, ID: inbox.ID{15: 7}})
	r.store(&inbox.Entry{To: carol, From: alice, ID: id})
	r.store(&inbox.Entry{To: bob, From: alice})
	r.store(&inbox.Entry{To: bob, From: alice}) // no id, no repeat
	r.count(bob, 5, 5)

	r.delete(bob, 1, seq)
	if next := r.store(e); next <= seq {
		r.Fatalf("number %d after %d", next, seq)
	}

	// One that was dropped, and one that has expired, are not stored any more.
	e.To = alice
	r.store(e)
	r.check(r.put(&inbox.Entry{To: alice, From: bob}, inbox.Quota{Messages: 1, DropOldest: true}).Err)
	e.Expires = r.clock.Now().Add(time.Second)
	r.store(e)
	r.pass(e.Expires)
	e.Expires = time.Time{}
	r.store(e)
	equal(r, "repeat", r.put(e, inbox.Quota{}).Repeat, true)
}

// repeatsWithoutRoom looks up IDs as a relay does for the logs of groups.
func (r *rig) repeatsWithoutRoom() {
	for _, to := range []inbox.Address{bob, feed} {
		e := &inbox.Entry{To: to, From: alice, ID: inbox.ID{7}, Data: []byte("data")}
		seq := r.store(e)
		quotas := []inbox.Quota{{Bytes: 1}, {Messages: 1}, {PerSender: 1}, {SenderBytes: 1}, {Messages: 1, DropOldest: true}}
		for _, q := range quotas {
			res := r.put(e, q)
			if res.Err != nil || !res.Repeat || res.Seq != seq || len(res.Dropped) != 0 {
				r.Fatalf("a repeat must be reported even under the quota %+v: got %+v", q, res)
			}
		}
		e.ID = inbox.ID{8}
		r.isErr(r.put(e, inbox.Quota{Bytes: 1}).Err, inbox.ErrInboxFull)
		r.has(to, seq)
	}
}
