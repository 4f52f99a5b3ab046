package inboxtest

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

func (r *rig) turns() {
	if !r.o.Turns {
		r.Skip("Options.Turns is not set: a letter can overtake an earlier one that the store refuses after the later one has arrived")
	}
	quota := inbox.Quota{Bytes: 100}
	letter := func(id byte, size int) *inbox.Entry {
		return &inbox.Entry{To: bob, From: alice, ID: inbox.ID{id}, Data: make([]byte, size)}
	}

	// The smaller entries would fit, and the second one with ID 2 is a repeat.
	chain := []*inbox.Entry{letter(1, 10), letter(2, 10), letter(3, 90), letter(4, 1), letter(2, 10), letter(5, 1)}
	results := r.putChain(chain, quota)
	r.check(results[0].Err)
	r.check(results[1].Err)
	r.isErr(results[2].Err, inbox.ErrInboxFull)
	for _, result := range results[3:] {
		r.isErr(result.Err, inbox.ErrOutOfTurn)
	}

	// A predecessor may have been refused long ago, or have been failed by a wrapper.
	for _, after := range []*inbox.Turn{chain[5].Turn, new(inbox.Turn)} {
		e := letter(6, 1)
		e.After = after
		r.isErr(r.put(e, quota).Err, inbox.ErrOutOfTurn)
	}
	stored := []uint64{results[0].Seq, results[1].Seq}
	r.has(bob, stored...)

	// Neither a repeat nor an expired entry holds up the next one.
	expired := letter(7, 1)
	expired.Expires = r.clock.Now().Add(-time.Second)
	results = r.putChain([]*inbox.Entry{letter(1, 10), expired, letter(8, 1)}, quota)
	equal(r, "Repeat", results[0].Repeat, true)
	r.isErr(results[1].Err, inbox.ErrExpired)
	r.check(results[2].Err)
	r.has(bob, slices.Concat(stored, []uint64{results[2].Seq})...)
}

// putChain puts each entry after the previous one, without waiting for that.
func (r *rig) putChain(entries []*inbox.Entry, q inbox.Quota) (results []inbox.Result) {
	r.Helper()
	answers := make([]chan inbox.Result, len(entries))
	var previous *inbox.Turn
	for i, e := range entries {
		e.Turn, e.After = new(inbox.Turn), previous
		previous = e.Turn
		answers[i] = make(chan inbox.Result, 1)
		r.startPut(ctx, e, q, func(result inbox.Result) { answers[i] <- result })
	}
	for _, answer := range answers {
		results = append(results, r.await(func(done func(inbox.Result)) {
			go func() { done(<-answer) }()
		}))
	}
	return results
}
