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
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

const concurrentLookups = 16

// searchMargin is how many older entries in a row end the search for copies of an entry. Writers of earlier
// releases can store one twice.
const searchMargin = 32

// After returns the position after an entry of a feed, given its ID, so that a program need only remember the last entry
// that it has handled. The entry may have been deleted since. If the relay does not have it any more, as after it has
// expired or the group has moved, Read reports a gap at the result and goes on with the oldest entry, or after the last one
// that it has from the same session of that writer. An ID has no time, so only a [Cursor] avoids repeats at a restored relay.
// For an ID that no member can have made for this log, the error wraps [ErrNotFound].
//
// After waits and fails as Read does. It finds an entry as Delete does, so it may have to read the log back.
func (l *Log) After(ctx context.Context, id string) (Cursor, error) {
	if l.id.Kind() != logs.KindFeed {
		return Cursor{}, errNotFeed
	}
	parsed, err := parseEntryID(l.id, id)
	if err != nil {
		return Cursor{}, fmt.Errorf("%w: %w", ErrNotFound, err)
	}
	target, isByMember := &deletion{id: parsed}, false
	err = l.reading(ctx, func(ctx context.Context, conn *exchange.Conn) error {
		view, err := l.view(ctx, conn, nil)
		if err != nil {
			return err
		}
		members := l.everyMember(view)
		isByMember = slices.ContainsFunc(members, parsed.isBy)
		if !slices.Contains(conn.Features, logs.DeleteFeature) {
			return nil
		}
		return l.lookUpAll(ctx, conn, members, []*deletion{target})
	})
	if err == nil && !target.found {
		err = l.search(ctx, []*deletion{target})
	}
	switch {
	case err != nil:
		return Cursor{}, err
	case target.found, isByMember && target.earlier != logs.Anchor{}:
	case isByMember || target.mayBeDropped:
		lost := logs.Anchor{Seq: 1, ID: [16]byte(parsed[idFrameAt:])}
		return Cursor{log: tagOf(l.id), anchor: lost}, nil
	default:
		return Cursor{}, fmt.Errorf("%w: %s", ErrNotFound, parsed)
	}
	// With the entries before it, the cursor recognizes their later copies.
	page, err := l.page(ctx, searchMargin, cmp.Or(target.first, target.earlier), l.newTrail())
	if err != nil {
		return Cursor{}, err
	}
	at := page.Cursor()
	if !target.found {
		at.anchor.ID = [16]byte(parsed[idFrameAt:]) // The relay does not have this ID, so Read reports the gap.
	}
	return at, nil
}

// everyMember returns the present and former members, including the owner.
func (l *Log) everyMember(view *extension.View) []crypto.PublicKey {
	members := append(l.group.Members(), l.group.Owner())
	for _, removal := range view.Removed {
		members = append(members, removal.Key)
	}
	return members
}

// lookUpAll asks the relay for each entry that has not been found.
func (l *Log) lookUpAll(ctx context.Context, conn *exchange.Conn, members []crypto.PublicKey, all []*deletion) error {
	for batch := range slices.Chunk(all, concurrentLookups) {
		errs := make([]error, len(batch))
		var asking sync.WaitGroup
		for i, d := range batch {
			if author := slices.IndexFunc(members, d.id.isBy); author >= 0 && !d.found {
				asking.Go(func() { errs[i] = l.lookUp(ctx, conn, members[author], d) })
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
func (l *Log) lookUp(ctx context.Context, conn *exchange.Conn, author crypto.PublicKey, d *deletion) error {
	q := logs.Read{Log: l.id, Mode: logs.Find, After: logs.Anchor{ID: [16]byte(d.id[idFrameAt:])}, Sender: author}
	reply, err := conn.Call(ctx, newFrame(frame.TypeRead, q.Append(nil)))
	if err != nil || len(reply.Entries) != 1 {
		return err // after a refusal, the search finds the entry or the cause
	}
	view, err := l.view(ctx, conn, &reply.Roster)
	if err != nil {
		return err
	}
	if r := (&opener{log: l.id, view: view}).record(&verifyAll(reply.Entries)[0]); r.id == d.id && r.head.fresh {
		d.add(r)
	}
	return nil
}

// search reads the log backwards for all copies of some entries.
func (l *Log) search(ctx context.Context, all []*deletion) (err error) {
	if len(all) == 0 {
		return nil
	}
	s := search{targets: make(map[entryID]*deletion), lowest: make(map[runPrefix]uint32), trimmed: true}
	s.latest = make(map[runPrefix]runEnd)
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
		// The relay drops entries in the order of a run's numbers.
		d.mayBeDropped = !d.found && s.trimmed && s.lowest[d.id.run()] > d.id.number()
		if end := s.latest[d.id.run()]; end.number < d.id.number() {
			d.earlier = end.anchor
		}
	}
	return nil
}

// A runEnd is the entry of a run with the highest number.
type runEnd struct {
	number uint32
	anchor logs.Anchor
}

// A search finds entries in records that come latest first. It does no I/O.
type search struct {
	targets map[entryID]*deletion
	lowest  map[runPrefix]uint32 // the lowest number seen of each target's run
	latest  map[runPrefix]runEnd // latest holds the entry with the highest number in each of those runs.
	found   int
	copies  int    // copies counts the copies of all targets.
	oldest  uint64 // the time of the oldest one found
	older   int    // older counts the consecutive records that were older than oldest.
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
		if r.id.number() >= s.latest[r.id.run()].number {
			s.latest[r.id.run()] = runEnd{number: r.id.number(), anchor: r.anchor}
		}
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
