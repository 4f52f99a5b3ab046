package history

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// ErrNotFound means that a log has no entry with an ID.
var ErrNotFound = errors.New("history: the log has no entry with this ID")

var (
	errNotAuthor    = &client.RefusedError{Code: frame.CodeDenied, Reason: "only an entry's author, the owner and the admins may delete it"}
	errCannotDelete = fmt.Errorf("history: the relay cannot delete entries; it needs a newer version of sotto (%w)", errors.ErrUnsupported)
)

// searchMargin is how many older entries in a row end the search for copies of an entry. Writers of earlier
// releases can store one twice.
const searchMargin = 32

// Delete deletes entries of a feed for everybody, and returns when the relay has dropped their content. Readers
// get an Entry with Deleted set for each. The author, the owner and the admins may delete an entry; others get a
// [*client.RefusedError]. Deleting it again succeeds.
//
// Delete reads the log back to the oldest of the entries, so pass many IDs in one call. For one that was deleted
// before, it searches the whole log for copies. It waits while the client is offline, but withdraws at once what
// this Log has not sent yet. With a relay of an earlier release, the error is [errors.ErrUnsupported].
func (l *Log) Delete(ctx context.Context, ids ...string) error {
	if l.id.Kind() != logs.KindFeed {
		return errNotFeed
	}
	s := search{targets: make(map[entryID]*deletion), lowest: make(map[runPrefix]uint32)}
	var all []*deletion
	for _, text := range ids {
		id, err := parseEntryID(l.id, text)
		if err != nil {
			return err
		} else if s.targets[id] == nil {
			s.targets[id], s.lowest[id.run()] = &deletion{id: id}, math.MaxUint32
			all = append(all, s.targets[id])
		}
	}
	if len(all) == 0 {
		return nil
	}
	if err := l.prepareDeletion(ctx, all); err != nil {
		return err
	}
	var err error
	for r, isOldest := range l.backward(ctx, endOfLog, 2*searchMargin, &err) {
		if s.add(r, isOldest); s.isComplete() {
			break
		}
	}
	if err != nil {
		return err
	}
	for _, d := range all {
		// Members may still have what the relay has dropped, which it does in the order of a run's numbers.
		mayBeDropped := s.trimmed && s.lowest[d.id.run()] > d.id.number()
		if !d.found && !d.announced && !(mayBeDropped && slices.ContainsFunc(append(l.group.Members(), l.group.Owner()), d.id.isBy)) {
			return fmt.Errorf("%w: %s", ErrNotFound, d.id)
		}
	}
	return l.announce(ctx, all)
}

// prepareDeletion ends the entries that are still unconfirmed, and checks that the client may delete all.
func (l *Log) prepareDeletion(ctx context.Context, all []*deletion) error {
	var unconfirmed []*pending
	for _, d := range all {
		if p := l.writer.find(d.id); p != nil {
			l.writer.withdraw(p)
			unconfirmed = append(unconfirmed, p)
		}
	}
	for _, p := range unconfirmed {
		_ = p.wait(ctx) // if it has failed, the search does not find it
	}
	self := l.parts.Identity.Public()
	return l.reading(ctx, func(ctx context.Context, link *exchange.Link) error {
		view, err := l.writableView(ctx, link, nil)
		switch {
		case err != nil:
			return err
		case !slices.Contains(link.Features, logs.DeleteFeature):
			return errCannotDelete
		case !view.Admins.Has(self) && slices.ContainsFunc(all, func(d *deletion) bool { return !d.id.isBy(self) }):
			return errNotAuthor
		}
		return nil
	})
}

// announce sends the deletions that are still needed, and returns the first error.
func (l *Log) announce(ctx context.Context, all []*deletion) (first error) {
	var notices []*pending
	for _, d := range all {
		for first == nil && (len(d.copies) > 0 || !d.announced) {
			var p *pending
			n := min(len(d.copies), logs.MaxReplacements)
			if p, first = l.writer.post(ctx, nil, &deletion{id: d.id, copies: d.copies[:n]}); first == nil {
				notices = append(notices, p)
			}
			d.copies, d.announced = d.copies[n:], true
		}
	}
	for _, p := range notices {
		if err := l.writer.await(ctx, p); first == nil {
			first = err
		}
	}
	return first
}

// A deletion is what a search has found of an entry.
type deletion struct {
	id        entryID
	found     bool
	announced bool      // the log has a notice after its last copy
	copies    []*record // those that the relay can replace, without their items
}

// A search finds entries in records that come latest first. It does no I/O.
type search struct {
	targets map[entryID]*deletion
	lowest  map[runPrefix]uint32 // the lowest number seen of each target's run
	found   int
	oldest  uint64 // the time of the oldest one found
	older   int    // how many records in a row were older than that
	trimmed bool   // the log has lost its first entries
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
	if d.found, s.older = true, 0; !r.final {
		r.items, r.previous = nil, slices.Clone(r.previous) // which frees the plaintext
		d.copies = append(d.copies, r)
	}
}

func (s *search) isComplete() bool {
	return s.found == len(s.targets) && s.older >= searchMargin && !s.again
}

// seal returns the DELETE frame, given the frame, body and trailer that an APPEND of its notice would have.
func (d *deletion) seal(l *Log, v *extension.View, notice *frame.Brep, body []byte, t trailer) *frame.Brep {
	self, header := l.parts.Identity.Public(), logs.Header{Log: l.id}
	notice.ID[0] ^= 0xff // so that it is no repeat if another client has sent its record from the Store, which lacks the deletion
	var admins []byte
	if !d.id.isBy(self) && self != v.Admins.Owner {
		admins = v.Admins.Encode()
	}
	t[fieldDeletes], t[fieldAdmins] = d.id[:], admins
	payload := logs.Delete{Notice: sealInto(notice, l.parts.Identity, v, header, body, t).Append(nil)}
	for _, r := range d.copies {
		head, t := r.head, trailer{fieldPrevious: r.previous, fieldAdmins: admins}
		if r.author != self { // readers of earlier releases take all of these for one entry of the admin's
			t[fieldReplaces] = replacesField(r.author, &head)
			head.run, head.number = [8]byte{}, 1
		}
		body := make([]byte, entryHeadSize)
		head.put(body)
		f := sealInto(&frame.Brep{Type: frame.TypeAppend, ID: r.anchor.ID}, l.parts.Identity, v, header, body, t)
		payload.Replacements = append(payload.Replacements, logs.Entry{Seq: r.anchor.Seq, Frame: f.Append(nil)})
	}
	return &frame.Brep{Type: frame.TypeDelete, ID: notice.ID, Sender: self, Payload: payload.Append(nil)}
}

func replacesField(author crypto.PublicKey, h *entryHead) []byte {
	return binary.BigEndian.AppendUint32(slices.Concat(author[:], h.run[:]), h.number)
}
