package history

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

const concurrentLookups = 16

// searchMargin is how many older entries in a row end the search for copies of an entry. Writers of earlier
// releases can store one twice.
const searchMargin = 32

// lookUpAll asks the relay for each entry that has not been found.
func (l *Log) lookUpAll(ctx context.Context, link *exchange.Link, members []crypto.PublicKey, all []*deletion) error {
	for batch := range slices.Chunk(all, concurrentLookups) {
		errs := make([]error, len(batch))
		var asking sync.WaitGroup
		for i, d := range batch {
			if author := slices.IndexFunc(members, d.id.isBy); author >= 0 && !d.found {
				asking.Go(func() { errs[i] = l.lookUp(ctx, link, members[author], d) })
			}
		}
		asking.Wait()
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}

// lookUp adds the relay's entry to a deletion unless it was resent, in which case it need not be the only copy.
func (l *Log) lookUp(ctx context.Context, link *exchange.Link, author crypto.PublicKey, d *deletion) error {
	q := logs.Read{Log: l.id, Mode: logs.Find, After: logs.Anchor{ID: [16]byte(d.id[idFrameAt:])}, Sender: author}
	reply, err := link.Call(ctx, newFrame(frame.TypeRead, q.Append(nil)))
	if err != nil || len(reply.Entries) != 1 {
		return err // after a refusal, the search finds the entry or the cause
	}
	view, err := l.view(ctx, link, &reply.Roster)
	if err != nil {
		return err
	}
	if r := (&opener{log: l.id, view: view}).record(&verifyAll(reply.Entries)[0]); r.id == d.id && r.head.fresh {
		d.add(r)
	}
	return nil
}

// search reads the log backwards for all copies of some entries.
func (l *Log) search(ctx context.Context, members []crypto.PublicKey, all []*deletion) (err error) {
	if len(all) == 0 {
		return nil
	}
	s := search{targets: make(map[entryID]*deletion), lowest: make(map[runPrefix]uint32), trimmed: true}
	for _, d := range all {
		s.targets[d.id], s.lowest[d.id.run()] = d, math.MaxUint32
	}
	w := walk{limits: l.limits}
	for r, isOldest := range l.backward(ctx, &w, endOfLog, 2*searchMargin, &err) {
		s.add(r, isOldest)
		err = w.checkHeld(s.copies)
		if err != nil || s.isComplete() {
			break
		}
	}
	if err != nil {
		return err
	}
	for _, d := range all {
		// Members may still have what the relay has dropped, which it does in the order of a run's numbers.
		mayBeDropped := s.trimmed && s.lowest[d.id.run()] > d.id.number()
		if !d.found && !d.announced && !(mayBeDropped && slices.ContainsFunc(members, d.id.isBy)) {
			return fmt.Errorf("%w: %s", ErrNotFound, d.id)
		}
	}
	return nil
}

// A search finds entries in records that come latest first. It does no I/O.
type search struct {
	targets map[entryID]*deletion
	lowest  map[runPrefix]uint32 // the lowest number seen of each target's run
	found   int
	copies  int    // of all targets
	oldest  uint64 // the time of the oldest one found
	older   int    // how many records in a row were older than that
	trimmed bool   // the log is empty, or has lost its first entries
	again   bool   // a target was deleted before, so its author may have hidden a copy beyond the margin
}

func (s *search) add(r *record, isOldest bool) {
	s.trimmed = isOldest && !r.head.foundEmpty
	if d := s.targets[r.deletes]; d != nil && !d.found {
		d.announced, s.again = true, true
	}
	if number, ok := s.lowest[r.id.run()]; ok {
		s.lowest[r.id.run()] = min(number, r.id.number())
	}
	d := s.targets[r.id]
	if d == nil {
		if s.older++; r.stamp.time >= s.oldest {
			s.older = 0
		}
		return
	}
	if !d.found {
		if s.found++; s.found == 1 || r.stamp.time < s.oldest {
			s.oldest = r.stamp.time
		}
	}
	d.add(r)
	s.copies++
	s.older = 0
}

func (s *search) isComplete() bool {
	return s.found == len(s.targets) && s.older >= searchMargin && !s.again
}
