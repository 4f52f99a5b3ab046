package inboxtest

import (
	"slices"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
)

const (
	withoutGauge = "one stranger can fill it to the end"
	onlyForOurs  = "only the stores of this module need it"
)

// optionalCases has a case for each row of the table in spec inbox.md, "Optional abilities".
var optionalCases = []storeCase{
	optional[inbox.DurabilityReporter]("DurabilityReporter", (*rig).durability,
		"the store is no inbox.DurabilityReporter: unless the relay is told that it is durable, senders must keep their copies"),
	optional[inbox.Lister]("Lister", (*rig).addressees,
		"the store is no inbox.Lister: after a restart, a mesh forwards stored mail only when more arrives for its recipient, "+
			"and a relay needs a durable State to list its groups"),
	optional[inbox.Inspector]("Inspector", (*rig).inspection,
		"the store is no inbox.Inspector: an operator cannot list or purge inboxes and logs"),
	optional[inbox.BackwardReader]("BackwardReader", (*rig).backwardPages,
		"the store is no inbox.BackwardReader: a relay needs several dozen calls of Entries for each page of a chat"),
	optional[inbox.Rewriter]("Rewriter", (*rig).rewrites,
		"the store is no inbox.Rewriter: the members of a group cannot delete what they have posted"),
	optional[inbox.Meter]("Meter", (*rig).meter,
		"the store is no inbox.Meter: the groups of one stranger can fill it"),
	optional[inbox.Gauge]("Gauge", (*rig).gauge, "the store is no inbox.Gauge: "+withoutGauge),
	optional[anchoredReader]("Page", (*rig).anchoredPages,
		"the store has no method Page, so a relay reads logs with Entries; "+onlyForOurs),
	optional[reserveWriter]("PutReplacement", (*rig).reservedPuts,
		"the store has no method PutReplacement, so a full one gets rosters with Quota.DropOldest; "+onlyForOurs),
	optional[logCounter]("Logs", (*rig).logCounts,
		"the store has no method Logs, so a relay counts the entries of logs against Capacity; "+onlyForOurs),
	optional[expiry.Doubter]("DoubtsClock", (*rig).trustedClock,
		"the store has no method DoubtsClock, so a relay with a wrong clock erases what seems to have expired"),
	optional[expiry.NewestReader]("Newest", (*rig).newestEntries,
		"the store has no method Newest, so a wrong clock can hide a roster; "+onlyForOurs),
	optional[expiry.Extender]("Extend", (*rig).extension,
		"the store has no method Extend, so what an earlier release has stored keeps its dates; "+onlyForOurs),
	{"Turns", (*rig).turns},
}

// optional returns a case that is skipped unless the store has the interface T.
func optional[T any](name string, run func(*rig), skipped string) storeCase {
	return storeCase{name, func(r *rig) {
		if _, ok := inbox.As[T](r.s); !ok {
			r.Skip(skipped)
		}
		defer func() {
			if r.Failed() {
				r.Logf("%s must agree with Put and Entries. If the store embeds another and overrides those, it has inherited "+
					"a method that bypasses them: override that too, or use inbox.Wrap.", name)
			}
		}()
		run(r)
	}}
}

// as returns an optional interface of the store, which Options.Reopen may have replaced since the case began.
func as[T any](r *rig) T {
	r.Helper()
	found, ok := inbox.As[T](r.s)
	if !ok {
		r.Fatal("the store has lost an optional interface by being reopened")
	}
	return found
}

// reopenIfPersistent is for cases that also apply to other stores.
func (r *rig) reopenIfPersistent() {
	if r.o.Reopen != nil {
		r.s = r.o.Reopen(r.T, r.s)
	}
}

func (r *rig) durability() {
	durable := as[inbox.DurabilityReporter](r).Durable()
	seqs := r.fill(1)
	equal(r, "Durable after a put", as[inbox.DurabilityReporter](r).Durable(), durable)
	if !durable {
		return
	}
	if r.o.Reopen == nil {
		r.Skip("the store says that it is durable; set Options.Reopen to test that")
	}
	r.reopenIfPersistent()
	r.has(bob, seqs...)
}

func (r *rig) addressees() {
	listed := func(want ...inbox.Address) {
		r.Helper()
		all, err := as[inbox.Lister](r).Addressees(ctx)
		r.check(err)
		equal(r, "recipients", len(all), len(want))
		for _, to := range want {
			equal(r, to.Name+" is listed", slices.Contains(all, to), true)
		}
	}
	listed()
	seqs := r.fill(2)
	other := inbox.Address{Realm: 2, Name: "bob"}
	r.store(&inbox.Entry{To: other, From: alice})
	r.store(&inbox.Entry{To: carol, From: bob})
	r.lease(time.Hour, seqs, seqs...)
	listed(bob, other, carol)
	r.reopenIfPersistent()
	listed(bob, other, carol)
	r.delete(bob, 1, seqs[0])
	listed(bob, other, carol)
	r.delete(bob, 1, seqs[1])
	listed(other, carol)
	r.check(r.s.Close())
	_, err := as[inbox.Lister](r).Addressees(ctx)
	r.isErr(err, inbox.ErrClosed)
}

func (r *rig) inspection() {
	inspector, began := as[inbox.Inspector](r), r.clock.Now().Add(-time.Hour)
	other := inbox.Address{Realm: 2, Name: "aaron"}
	r.store(&inbox.Entry{To: other, From: bob})
	r.store(&inbox.Entry{To: carol, From: bob})
	entries := []*inbox.Entry{
		{To: bob, From: alice, Data: []byte("leased"), Stored: began},
		{To: bob, From: carol, Data: []byte("expired"), Expires: r.clock.Now().Add(time.Second)},
	}
	for _, e := range entries {
		e.Seq = r.store(e)
	}
	r.lease(time.Hour, []uint64{entries[0].Seq}, entries[0].Seq)
	r.pass(entries[1].Expires)

	messages, err := inspector.Messages(ctx, bob)
	r.check(err)
	equal(r, "messages, with the leased and the expired one", len(messages), len(entries))
	for i, m := range messages {
		e := entries[i]
		if m.Seq != e.Seq || m.From != e.From || m.Bytes != len(e.Data) ||
			!sameTime(m.Stored, e.Stored) || !sameTime(m.Expires, e.Expires) {
			r.Fatalf("got message %+v for the entry %s", m, describe(e))
		}
	}

	recipients, err := inspector.Recipients(ctx)
	r.check(err)
	equal(r, "recipients", len(recipients), 3)
	for i, want := range []inbox.Address{bob, carol, other} {
		equal(r, "recipient, in the order of Address.Compare", recipients[i].Address, want)
	}
	if got := recipients[0]; got.Messages != len(entries) || got.Bytes != sizeOf(entries) || !sameTime(got.Oldest, began) {
		r.Fatalf("got %+v, want %d messages and %d bytes since %v", got, len(entries), sizeOf(entries), began)
	}
}

func (r *rig) meter() {
	realm := func(realm inbox.Realm, messages int, bytes int64) {
		r.Helper()
		m, b, err := as[inbox.Meter](r).RealmTotals(ctx, realm)
		r.check(err)
		equal(r, "messages in the realm", m, messages)
		equal(r, "bytes in the realm", b, bytes)
	}
	realm(feed.Realm, 0, 0)
	seqs := r.fill(2)
	r.store(&inbox.Entry{To: carol, From: feed, Data: make([]byte, 10)}) // the recipient's realm counts
	r.store(&inbox.Entry{To: feed, From: alice, Data: make([]byte, 100)})
	expiring := &inbox.Entry{To: feed, From: alice, Data: make([]byte, 20), Expires: r.clock.Now().Add(time.Minute)}
	r.store(expiring)
	r.reopenIfPersistent()
	r.pass(expiring.Expires)
	realm(bob.Realm, 3, 12)
	realm(feed.Realm, 2, 120)
	realm(255, 0, 0)
	r.delete(bob, 1, seqs[0])
	r.purge(10)
	realm(bob.Realm, 2, 11)
	realm(feed.Realm, 1, 100)

	messages, bytes, overhead := as[inbox.Meter](r).Capacity()
	if messages < 3 || bytes < 111 || overhead < 0 {
		r.Fatalf("Capacity returns %d messages, %d bytes and an overhead of %d, but the store holds 3 messages of 111 bytes; "+
			"if it has no limit, return the largest integers", messages, bytes, overhead)
	}
}

func (r *rig) gauge() {
	checkGauge(r, as[inbox.Gauge](r), func(data []byte) { r.store(&inbox.Entry{To: bob, From: alice, Data: data}) })
}

// checkGauge demands little, since a Gauge may return zeros until its store is nearly full.
func checkGauge(t testing.TB, gauge inbox.Gauge, put func([]byte)) {
	t.Helper()
	const size = 256 << 10
	isFraction := func(f float64) bool { return f >= 0 && f <= 1 }
	for _, when := range []string{"before", "after"} {
		if when == "after" {
			put(make([]byte, size))
		}
		used, large := gauge.Fill(size)
		_, small := gauge.Fill(0)
		if !isFraction(used) || !isFraction(large) || !isFraction(small) {
			t.Fatalf("%s a put, Fill returns %v used, %v and %v added; want fractions from 0 to 1", when, used, small, large)
		}
		if large < small {
			t.Fatalf("Fill says that %d bytes add %v, and that no bytes add %v", size, large, small)
		}
	}
}
