// Package storetest checks what the stores of this module do beyond the contracts of package inbox. A relay needs
// none of it, but programs that use the stores directly could rely on it.
package storetest

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

var (
	alice = inbox.Address{Realm: 1, Name: "alice"}
	bob   = inbox.Address{Realm: 1, Name: "bob"}
)

// Store checks an empty store. now and advance are its clock.
func Store(t *testing.T, s inbox.Store, now func() time.Time, advance func(time.Duration)) {
	c := checker{t, s}
	c.endedContext()
	c.orderOfRefusals()
	c.exactTimes(now, advance)
}

type checker struct {
	*testing.T
	store inbox.Store
}

func (c checker) put(ctx context.Context, e *inbox.Entry, q inbox.Quota, want error) uint64 {
	c.Helper()
	answer := make(chan inbox.Result, 1)
	c.store.Put(ctx, e, q, func(r inbox.Result) { answer <- r })
	r := <-answer
	if r.Err != want {
		c.Fatalf("Put of %+v under %+v: got error %v, want %v", e, q, r.Err, want)
	}
	return r.Seq
}

// find returns an entry for bob, or nil.
func (c checker) find(seq uint64) *inbox.Entry {
	c.Helper()
	for e, err := range c.store.Entries(c.Context(), bob, seq) {
		if err != nil {
			c.Fatal(err)
		}
		if e.Seq == seq {
			return e
		}
	}
	return nil
}

// endedContext checks that no call has an effect once its context has ended.
func (c checker) endedContext() {
	seq := c.put(c.Context(), &inbox.Entry{To: bob}, inbox.Quota{}, nil)
	c.put(c.Context(), &inbox.Entry{To: bob}, inbox.Quota{}, nil)
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()
	errs := make(map[string]error)
	for _, errs["the second step of Entries"] = range c.store.Entries(ctx, bob, 0) {
		cancel()
	}
	c.put(ctx, &inbox.Entry{To: bob}, inbox.Quota{}, context.Canceled)
	_, errs["Delete"] = c.store.Delete(ctx, bob, seq)
	_, errs["Lease"] = c.store.Lease(ctx, bob, time.Now().AddDate(100, 0, 0), seq)
	errs["Release"] = c.store.Release(ctx, bob, seq)
	_, _, errs["Count"] = c.store.Count(ctx, bob)
	_, _, errs["Totals"] = c.store.Totals(ctx)
	_, errs["Purge"] = c.store.Purge(ctx, 1, nil)
	_, errs["Addressees"] = c.store.(inbox.Lister).Addressees(ctx)
	allCanceled(c.T, errs)
	if n, _, _ := c.store.Count(c.Context(), bob); n != 2 || c.find(seq) == nil {
		c.Error("a call with an ended context has had an effect")
	}
}

func allCanceled(t *testing.T, errs map[string]error) {
	t.Helper()
	for name, err := range errs {
		if err != context.Canceled {
			t.Errorf("%s with an ended context: got error %v", name, err)
		}
	}
}

// orderOfRefusals checks that a sender gets the same answer from every store when several limits are exceeded.
func (c checker) orderOfRefusals() {
	e := &inbox.Entry{To: alice, From: bob, Data: []byte("x")}
	c.put(c.Context(), e, inbox.Quota{SenderTotal: 1}, nil)
	c.put(c.Context(), e, inbox.Quota{Messages: 1, PerSender: 1}, inbox.ErrSenderQuota)
	c.put(c.Context(), e, inbox.Quota{Messages: 1, SenderBytes: 1, SenderTotal: 1}, inbox.ErrInboxFull)
	e.Expires = time.Unix(1, 0)
	c.put(c.Context(), e, inbox.Quota{Messages: 1, PerSender: 1}, inbox.ErrExpired)
}

// exactTimes checks that times are kept to the nanosecond, from the year 1 to 9999.
func (c checker) exactTimes(now func() time.Time, advance func(time.Duration)) {
	for _, past := range []time.Time{now(), time.Unix(0, 0), now().Add(math.MinInt64), time.Time{}.AddDate(0, 0, 1)} {
		c.put(c.Context(), &inbox.Entry{To: bob, Expires: past}, inbox.Quota{}, inbox.ErrExpired)
	}
	const lifetime = time.Second + 1
	soon := c.put(c.Context(), &inbox.Entry{To: bob, Expires: now().Add(lifetime)}, inbox.Quota{}, nil)
	advance(lifetime - 1)
	if c.find(soon) == nil {
		c.Error("an entry has expired a nanosecond early")
	}
	advance(1)
	if c.find(soon) != nil {
		c.Error("an entry has outlived its time")
	}
	for _, limit := range []int{0, -1} {
		if n, err := c.store.Purge(c.Context(), limit, nil); n != 0 || err != nil {
			c.Errorf("Purge of at most %d entries: got %d, %v", limit, n, err)
		}
	}

	last := time.Date(9999, 12, 31, 23, 59, 59, 999_999_999, time.UTC)
	times := make(map[uint64]time.Time)
	for _, at := range []time.Time{{}, now().Add(math.MaxInt64), time.Unix(0, math.MaxInt64).Add(1), last} {
		times[c.put(c.Context(), &inbox.Entry{To: bob, Stored: at, Expires: at}, inbox.Quota{}, nil)] = at
	}
	leased := c.put(c.Context(), &inbox.Entry{To: bob}, inbox.Quota{}, nil)
	for _, until := range []time.Time{{}, last} {
		if got, err := c.store.Lease(c.Context(), bob, until, leased); len(got) != 1 || err != nil {
			c.Errorf("Lease until %v: got %v, %v", until, got, err)
		}
	}
	advance(50 * 365 * 24 * time.Hour)
	for seq, at := range times {
		if e := c.find(seq); e == nil || !e.Stored.Equal(at) || !e.Expires.Equal(at) {
			c.Errorf("an entry with the times %v came back as %+v", at, e)
		}
	}
	if c.find(leased) != nil {
		c.Errorf("a lease until %v has ended", last)
	}
}

// State checks that no call of a State has an effect once its context has ended.
func State(t *testing.T, s inbox.State) {
	for _, key := range []string{"a", "b"} {
		if err := s.Put(t.Context(), "bucket", key, []byte("value")); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	errs := make(map[string]error)
	for _, errs["the second step of Range"] = range s.Range(ctx, "bucket", "") {
		cancel()
	}
	_, _, errs["Get"] = s.Get(ctx, "bucket", "a")
	errs["Put"] = s.Put(ctx, "bucket", "a", nil)
	errs["Delete"] = s.Delete(ctx, "bucket", "a")
	allCanceled(t, errs)
	if value, _, _ := s.Get(t.Context(), "bucket", "a"); string(value) != "value" {
		t.Error("a call with an ended context has had an effect")
	}
}
