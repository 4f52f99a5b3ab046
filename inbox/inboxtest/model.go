package inboxtest

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// A model is what a store must do, in the plainest way: one list of all entries,
// oldest first, and every question answered by looking at all of them.
type model struct {
	entries []*modelEntry
	last    map[inbox.Address]uint64 // highest number given
}

type modelEntry struct {
	inbox.Entry
	leased time.Time
	total  bool // put with a SenderTotal
}

func (e *modelEntry) live(now time.Time) bool {
	return e.Expires.IsZero() || e.Expires.After(now)
}

func (m *model) of(to inbox.Address, keep func(*modelEntry) bool) (es []*modelEntry) {
	for _, e := range m.entries {
		if e.To == to && keep(e) {
			es = append(es, e)
		}
	}
	return es
}

func (m *model) remove(to inbox.Address, seq uint64) (*modelEntry, bool) {
	for i, e := range m.entries {
		if e.To == to && e.Seq == seq {
			m.entries = slices.Delete(m.entries, i, i+1)
			return e, true
		}
	}
	return nil, false
}

// put says what a put must answer; a Seq of 0 stands for a new one. If there are refusals, it may give any of them.
func (m *model) put(e *inbox.Entry, q inbox.Quota, now time.Time) (res inbox.Result, refusals []error) {
	if !e.Expires.IsZero() && !e.Expires.After(now) {
		refusals = append(refusals, inbox.ErrExpired)
	}
	live := m.of(e.To, func(e *modelEntry) bool { return e.live(now) })
	messages, bytes := len(live)+1, int64(len(e.Data))
	for _, other := range live {
		if other.From == e.From && other.ID == e.ID && e.ID != (inbox.ID{}) {
			return inbox.Result{Seq: other.Seq, Repeat: true}, refusals
		}
		bytes += int64(len(other.Data))
	}
	if m.exceedsSenderQuota(e, q, now) {
		refusals = append(refusals, inbox.ErrSenderQuota)
	}
	for (q.Messages > 0 && messages > q.Messages) || (q.Bytes > 0 && bytes > q.Bytes) {
		if !q.DropOldest || len(live) == 0 {
			refusals = append(refusals, inbox.ErrInboxFull)
			break
		}
		oldest := live[0]
		live = live[1:]
		messages--
		bytes -= int64(len(oldest.Data))
		res.Dropped = append(res.Dropped, &oldest.Entry)
	}
	if refusals != nil {
		return inbox.Result{}, refusals
	}
	return res, nil
}

func (m *model) exceedsSenderQuota(e *inbox.Entry, q inbox.Quota, now time.Time) bool {
	messages, bytes, total := 1, int64(len(e.Data)), 1
	for _, other := range m.entries {
		if other.From != e.From || !other.live(now) {
			continue
		}
		if other.total {
			total++
		}
		if other.To == e.To {
			messages++
			bytes += int64(len(other.Data))
		}
	}
	return q.PerSender > 0 && messages > q.PerSender ||
		q.SenderBytes > 0 && messages > 1 && bytes > q.SenderBytes ||
		q.SenderTotal > 0 && total > q.SenderTotal
}

// random does random operations to a store and to the model, and compares.
func (r *rig) random() {
	rnd := r.o.rand(r.T)
	m := &model{last: make(map[inbox.Address]uint64)}
	for range 4000 {
		to := []inbox.Address{alice, bob, {Realm: 2, Name: "bob"}}[rnd.IntN(3)]
		if r.clock.Now().Sub(r.tick) > step/4 {
			r.nextTick()
		}
		now := r.clock.Now()
		switch rnd.IntN(20) {
		default:
			r.randomPut(m, rnd, to)
		case 0, 1, 2:
			from := uint64(0)
			if rnd.IntN(2) == 0 {
				from = m.seqs(rnd, to, 1)[0]
			}
			want := m.of(to, func(e *modelEntry) bool { return e.Seq >= from && e.live(now) && !e.leased.After(now) })
			got := r.list(to, from)
			equal(r, "entries", len(got), len(want))
			for i, e := range got {
				sameEntry(r, e, &want[i].Entry)
			}
		case 3, 4:
			seqs := m.seqs(rnd, to, rnd.IntN(4))
			want := 0
			for _, seq := range seqs {
				if _, ok := m.remove(to, seq); ok {
					want++
				}
			}
			r.delete(to, want, seqs...)
		case 5:
			r.randomLease(m, rnd, to)
		case 6:
			seqs := m.seqs(rnd, to, 3)
			for _, e := range m.of(to, func(e *modelEntry) bool { return slices.Contains(seqs, e.Seq) }) {
				e.leased = time.Time{}
			}
			r.check(r.s.Release(ctx, to, seqs...))
		case 7:
			limit := 1 + rnd.IntN(4)
			want := 0
			for _, e := range m.entries {
				if !e.live(now) {
					want++
				}
			}
			purged := r.purge(limit)
			equal(r, "purged", len(purged), min(limit, want))
			r.gone(m, purged)
		case 8, 9:
			r.nextTick()
		case 10:
			if r.o.Reopen != nil && rnd.IntN(10) == 0 {
				r.s = r.o.Reopen(r.T, r.s)
				m.reopen()
			}
		}
		r.sums(m, to)
	}
}

// reopen forgets leases, and numbers given to entries that are gone.
func (m *model) reopen() {
	clear(m.last)
	for _, e := range m.entries {
		e.leased = time.Time{}
		m.last[e.To] = max(m.last[e.To], e.Seq)
	}
}

// seqs returns numbers of a recipient's entries, and some that are not there.
func (m *model) seqs(rnd *rand.Rand, to inbox.Address, n int) (seqs []uint64) {
	there := m.of(to, func(*modelEntry) bool { return true })
	for range n {
		if len(there) > 0 && rnd.IntN(5) > 0 {
			seqs = append(seqs, there[rnd.IntN(len(there))].Seq)
		} else {
			seqs = append(seqs, rnd.Uint64N(m.last[to]+3))
		}
	}
	return seqs
}

// gone takes entries that the store reported as expired out of the model.
func (r *rig) gone(m *model, expired []*inbox.Entry) {
	r.Helper()
	for _, e := range expired {
		if e.Data != nil {
			r.Fatalf("expired entry %+v has Data", e)
		}
		was, ok := m.remove(e.To, e.Seq)
		if !ok || was.live(r.clock.Now()) {
			r.Fatalf("entry %+v reported as expired; known: %t", e, ok)
		}
		was.Data = nil
		sameEntry(r, e, &was.Entry)
	}
}

func (r *rig) randomPut(m *model, rnd *rand.Rand, to inbox.Address) {
	r.Helper()
	now := r.clock.Now()
	e := &inbox.Entry{
		To: to, From: []inbox.Address{alice, carol}[rnd.IntN(2)], ID: inbox.ID{byte(rnd.IntN(12))},
		Form: uint8(rnd.Uint32()), Flags: uint8(rnd.Uint32()), Data: make([]byte, rnd.IntN(10)), Stored: now,
	}
	for i := range e.Data {
		e.Data[i] = byte(rnd.Uint32())
	}
	if rnd.IntN(3) > 0 {
		e.Expires = r.afterTicks(rnd.IntN(15) - 1)
		if rnd.IntN(3) == 0 {
			e.Expires = e.Expires.Round(0)
		}
	}
	q := inbox.Quota{DropOldest: rnd.IntN(2) == 0}
	if rnd.IntN(3) > 0 {
		q.Messages = 1 + rnd.IntN(20)
	}
	if rnd.IntN(3) > 0 {
		q.Bytes = 1 + rnd.Int64N(100)
	}
	if rnd.IntN(3) == 0 {
		q.PerSender = 1 + rnd.IntN(10)
	}
	if rnd.IntN(3) == 0 {
		q.SenderTotal = 1 + rnd.IntN(15)
	}
	if r.o.SenderBytes && rnd.IntN(3) == 0 {
		q.SenderBytes = 1 + rnd.Int64N(30)
	}
	want, refusals := m.put(e, q, now)
	got := r.put(e, q)
	r.gone(m, got.Expired)
	switch {
	case isOneOf(got.Err, refusals...):
	case refusals != nil && !want.Repeat: // an expired entry may also be reported as a repeat
		r.Fatalf("put of %+v under %+v: got %+v, want one of the errors %q", e, q, got, refusals)
	case got.Err != nil || got.Repeat != want.Repeat || want.Repeat && got.Seq != want.Seq:
		r.Fatalf("put of %+v under %+v: got %+v, want %+v", e, q, got, want)
	}
	sameSeqs(r, "dropped", seqsOf(got.Dropped), seqsOf(want.Dropped))
	for _, d := range want.Dropped {
		m.remove(to, d.Seq)
	}
	if got.Err != nil || got.Repeat {
		return
	}
	if got.Seq <= m.last[to] {
		r.Fatalf("number %d after %d", got.Seq, m.last[to])
	}
	between := m.of(to, func(other *modelEntry) bool { return other.Seq > got.Previous })
	if got.Previous != 0 && (got.Previous >= got.Seq || len(between) > 0) {
		r.Fatalf("Previous is %d for number %d, but the store has %d entries between them", got.Previous, got.Seq, len(between))
	}
	m.last[to] = got.Seq
	e.Seq = got.Seq
	m.entries = append(m.entries, &modelEntry{Entry: *e, total: q.SenderTotal > 0})
}

func (r *rig) randomLease(m *model, rnd *rand.Rand, to inbox.Address) {
	r.Helper()
	now := r.clock.Now()
	until := r.afterTicks(rnd.IntN(2))
	seqs := m.seqs(rnd, to, 1+rnd.IntN(3))
	var want []uint64
	for _, seq := range seqs {
		for _, e := range m.of(to, func(e *modelEntry) bool { return e.Seq == seq }) {
			if e.live(now) && !e.leased.After(now) {
				e.leased = until
				want = append(want, seq)
			}
		}
	}
	got, err := r.s.Lease(ctx, to, until, seqs...)
	r.check(err)
	slices.Sort(got)
	slices.Sort(want)
	sameSeqs(r, "leased", got, want)
}

func (r *rig) sums(m *model, to inbox.Address) {
	r.Helper()
	now := r.clock.Now()
	messages, bytes := 0, int64(0)
	for _, e := range m.of(to, func(e *modelEntry) bool { return e.live(now) }) {
		messages++
		bytes += int64(len(e.Data))
	}
	r.count(to, messages, bytes)
	bytes = 0
	for _, e := range m.entries {
		bytes += int64(len(e.Data))
	}
	r.totals(len(m.entries), bytes)
}
