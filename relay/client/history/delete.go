package history

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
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

// Delete deletes entries of a feed for everybody, and returns when the relay has dropped their content. Readers
// get an Entry with Deleted set for each. The author, the owner and the admins may delete an entry; others get a
// [*client.RefusedError]. Deleting it again succeeds.
//
// Delete waits while the client is offline, except for an entry that this Log has not sent yet: that is withdrawn
// at once, its Wait fails with [context.Canceled], and readers get nothing. With a relay of an earlier release,
// the error is [errors.ErrUnsupported].
//
// The relay finds most entries directly. Delete has to read the log back to those of former members and of earlier
// releases, and all of it for one that is gone or was deleted before, so pass many IDs in one call.
func (l *Log) Delete(ctx context.Context, ids ...string) error {
	if l.id.Kind() != logs.KindFeed {
		return errNotFeed
	}
	var all []*deletion
	seen := make(map[entryID]bool)
	for _, text := range ids {
		id, err := parseEntryID(l.id, text)
		if err != nil {
			return err
		} else if !seen[id] {
			seen[id], all = true, append(all, &deletion{id: id})
		}
	}
	if all = slices.DeleteFunc(all, func(d *deletion) bool { return l.writer.cancel(d.id) }); len(all) == 0 {
		return nil
	}
	for _, d := range all {
		if p := l.writer.find(d.id); p != nil {
			_ = p.wait(ctx) // if it has failed, it is not found
		}
	}
	members := append(l.group.Members(), l.group.Owner())
	err := l.reading(ctx, func(ctx context.Context, link *exchange.Link) error {
		if err := l.mayDelete(ctx, link, all); err != nil {
			return err
		}
		return l.lookUpAll(ctx, link, members, all)
	})
	if err == nil {
		err = l.search(ctx, members, slices.DeleteFunc(slices.Clone(all), func(d *deletion) bool { return d.found }))
	}
	if err != nil {
		return err
	}
	return l.announce(ctx, all)
}

func (l *Log) mayDelete(ctx context.Context, link *exchange.Link, all []*deletion) error {
	self := l.parts.Identity.Public()
	view, err := l.writableView(ctx, link, nil)
	switch {
	case err != nil:
		return err
	case !slices.Contains(link.Features, logs.DeleteFeature):
		return errCannotDelete
	case view.Admins.Has(self) || !slices.ContainsFunc(all, func(d *deletion) bool { return !d.id.isBy(self) }):
		return nil
	}
	// The client may just have become an admin.
	reply, err := link.Call(ctx, newFrame(frame.TypeRead, (&logs.Read{Log: l.id, Mode: logs.Check}).Append(nil)))
	if err != nil {
		return err
	}
	if view, err = l.writableView(ctx, link, &reply.Roster); err == nil && !view.Admins.Has(self) {
		return errNotAuthor
	}
	return err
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

// A deletion is what has been found of an entry.
type deletion struct {
	id        entryID
	found     bool
	announced bool      // the log has a notice after its last copy
	copies    []*record // those that the relay can replace, without their items
}

func (d *deletion) add(r *record) {
	if d.found = true; !r.final {
		r.items, r.previous = nil, slices.Clone(r.previous) // which frees the plaintext
		d.copies = append(d.copies, r)
	}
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
