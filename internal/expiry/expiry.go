// Package expiry tells the parts of a relay whether they may erase what has expired (spec inbox.md, "Time"). The store
// decides that, because only it has another time with which to compare the clock.
package expiry

import (
	"context"
	"slices"

	"github.com/sotto-relay/sotto/inbox"
)

// A Doubter is a Store or a State that can notice a wrong clock.
type Doubter interface {
	// DoubtsClock reports whether the clock may be wrong, so that nothing may be erased for its age. It does not wait for I/O.
	DoubtsClock() bool
}

// A NewestReader is a Store that can read what a wrong clock hides.
type NewestReader interface {
	// Newest returns the last entry of a short log, even if that has expired, or nil.
	Newest(ctx context.Context, log inbox.Address) (*inbox.Entry, error)
}

// InDoubt reports whether a store, which may be nil, doubts the clock.
func InDoubt(s inbox.Store) bool {
	d, ok := inbox.As[Doubter](s)
	return ok && d.DoubtsClock()
}

// EraseIfInDoubt deletes all entries of a recipient if the store doubts the clock, and returns their number. It is for a
// user's request to erase everything: Entries skips the expired ones, but a corrected clock would bring them back.
func EraseIfInDoubt(ctx context.Context, s inbox.Store, to inbox.Address) (erased int, err error) {
	const batchSize = 1000
	inspector, ok := inbox.As[inbox.Inspector](s)
	if !ok || !InDoubt(s) {
		return 0, nil
	}
	messages, err := inspector.Messages(ctx, to)
	if err != nil {
		return 0, err
	}
	for batch := range slices.Chunk(messages, batchSize) {
		var seqs []uint64
		for _, m := range batch {
			seqs = append(seqs, m.Seq)
		}
		n, err := s.Delete(ctx, to, seqs...)
		erased += n
		if err != nil {
			return erased, err
		}
	}
	return erased, nil
}
