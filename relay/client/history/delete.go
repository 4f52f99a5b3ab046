package history

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/unsupported"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
)

// ErrNotFound means that a log has no entry with an ID.
var ErrNotFound = errors.New("history: the log has no entry with this ID")

var (
	errNotAuthor    = &client.RefusedError{Code: frame.CodeDenied, Reason: "only an entry's author, the owner and the admins may delete it"}
	errCannotDelete = unsupported.New("history: the relay cannot delete entries")

	errAdminAfterMove = &client.RefusedError{
		Code: frame.CodeDenied, Reason: "the group has moved, so only its author and the owner may delete an entry at this relay",
	}
)

// Delete deletes entries of a feed for everybody, and returns when the relay has dropped their content. Readers
// get an Entry with Deleted set for each. The author, the owner and the admins may delete an entry; others get a
// [*client.RefusedError]. So do admins at a relay from which the group has moved. Deleting an entry again succeeds.
//
// Delete waits while the client is offline, except for an entry that was posted through this client and is still unsent: that
// is withdrawn at once, its Wait fails with [context.Canceled], and readers get nothing. Call Delete again if it was
// interrupted. If the relay or its store cannot delete, the error matches [errors.ErrUnsupported], and says why.
//
// The relay finds most entries directly. Delete has to read the log backwards to find an entry that has no trailer,
// or whose author left before this client joined. For an entry that is gone, it reads the whole log. Pass many IDs in
// one call, so that they share this search.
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
			_ = p.wait(ctx) // If the append has failed, the search does not find the entry.
		}
	}
	var members []crypto.PublicKey
	err := l.reading(ctx, func(ctx context.Context, conn *exchange.Conn) error {
		view, err := l.mayDelete(ctx, conn, all)
		if err != nil {
			return err
		}
		members = l.everyMember(view)
		return l.lookUpAll(ctx, conn, members, all)
	})
	if err == nil {
		err = l.search(ctx, slices.DeleteFunc(slices.Clone(all), func(d *deletion) bool { return d.found }))
	}
	if err != nil {
		return err
	}
	for _, d := range all {
		// Members may still have what the relay has dropped.
		if !d.found && !d.announced && !(d.mayBeDropped && slices.ContainsFunc(members, d.id.isBy)) {
			return fmt.Errorf("%w: %s", ErrNotFound, d.id)
		}
	}
	return l.announce(ctx, all)
}

func (l *Log) mayDelete(ctx context.Context, conn *exchange.Conn, all []*deletion) (*extension.View, error) {
	self := l.parts.Identity.Public()
	view, err := l.sealingView(ctx, conn, nil, nil)
	switch {
	case err != nil:
		return nil, err
	case l.isReader(view):
		return nil, errReadOnly
	case !slices.Contains(conn.Features, logs.DeleteFeature):
		return nil, conn.Explain(logs.DeleteFeature, errCannotDelete)
	case self == l.group.Owner() || !slices.ContainsFunc(all, func(d *deletion) bool { return !d.id.isBy(self) }):
		return view, nil
	}
	view, err = l.latestView(ctx, conn)
	if err == nil && !view.Admins.Has(self) {
		return nil, errNotAuthor
	}
	if err == nil && isMoved(l.group.Err()) {
		return nil, errAdminAfterMove
	}
	return view, err
}

// announce sends the deletions that are still needed, and returns the first error.
func (l *Log) announce(ctx context.Context, all []*deletion) (first error) {
	var notices []*pending
	for _, d := range all {
		for first == nil && (len(d.copies) > 0 || !d.announced) {
			var p *pending
			n := min(len(d.copies), logs.MaxReplacements)
			p, first = l.writer.post(ctx, nil, slices.Concat(d.id[:], slices.Concat(d.copies[:n]...)), flagNotice, true)
			if first == nil {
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
	announced bool     // the log has a notice after its last copy
	copies    [][]byte // those that the relay can replace; see copySize

	first        logs.Anchor // first is the anchor of the oldest copy.
	earlier      logs.Anchor // earlier is the anchor of the last entry of the same run, if the run ends before this entry.
	mayBeDropped bool        // it was not found, and the log has lost entries among which it may have been
}

// A copy of an entry is described by anchor ‖ author ‖ head ‖ the link of its predecessor, or zeros.
const copySize = logs.AnchorSize + len(crypto.PublicKey{}) + entryHeadSize + linkSize

// add takes a copy that is older than the others.
func (d *deletion) add(r *record) {
	d.found, d.first = true, r.anchor
	if !r.final {
		b := append(r.anchor.Append(make([]byte, 0, copySize)), r.author[:]...)[:copySize]
		r.head.put(b[copySize-linkSize-entryHeadSize:])
		copy(b[copySize-linkSize:], r.previous)
		d.copies = append(d.copies, b)
	}
}

// sealDeletion returns the DELETE frame for an entry's ID followed by its copies, given the frame, body and trailer
// that an APPEND of the notice would have.
func (l *Log) sealDeletion(v *extension.View, target []byte, notice *frame.Brep, body []byte, t trailer) *frame.Brep {
	self, header, id := l.parts.Identity.Public(), logs.Header{Log: l.id}, entryID(target)
	var admins []byte
	if !id.isBy(self) && self != v.Admins.Owner {
		admins = v.Admins.Encode()
	}
	t[fieldDeletes], t[fieldAdmins] = id[:], admins
	payload := logs.Delete{Notice: sealInto(notice, l.parts.Identity, v, header, body, t).Append(nil)}
	for b := range slices.Chunk(target[len(id):], copySize) {
		anchor, author := logs.DecodeAnchor(b), crypto.PublicKey(b[logs.AnchorSize:])
		body, previous := slices.Clone(b[logs.AnchorSize+len(author):][:entryHeadSize]), b[copySize-linkSize:]
		t := trailer{fieldAdmins: admins}
		if decodeLink(previous).number != 0 {
			t[fieldPrevious] = previous
		}
		if author != self { // spec logs.md, "Deleting"
			head := decodeLink(body)
			t[fieldReplaces] = replacesField(author, &head)
			copy(body, []byte{11: 1}) // the run zero, and the number 1
		}
		f := sealInto(&frame.Brep{Type: frame.TypeAppend, ID: anchor.ID}, l.parts.Identity, v, header, body, t)
		payload.Replacements = append(payload.Replacements, logs.Entry{Seq: anchor.Seq, Frame: f.Append(nil)})
	}
	return &frame.Brep{Type: frame.TypeDelete, ID: notice.ID, Sender: self, Payload: payload.Append(nil)}
}

func replacesField(author crypto.PublicKey, h *entryHead) []byte {
	return binary.BigEndian.AppendUint32(slices.Concat(author[:], h.run[:]), h.number)
}
