package history

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

var errDeletion = errors.New("history: ignored a deletion by somebody who is neither the author nor an admin")

const replacesSize = len(crypto.PublicKey{}) + 8 + 4

// A record is a stored APPEND frame that has been opened and checked.
type record struct {
	anchor logs.Anchor
	size   int // size is the size of the frame.
	signer crypto.PublicKey
	former bool
	err    error // what is wrong with it; unless stamp has a number, the rest is unset

	author   crypto.PublicKey // the signer, unless that is an admin who has replaced the entry
	head     entryHead
	previous []byte // see fieldPrevious
	stamp    stamp
	id       entryID
	items    [][]byte
	deletes  entryID // zero unless it is a valid notice
	final    bool    // it is a notice or a replacement, which the relay does not replace
}

func (r *record) isValid() bool { return r.stamp.number != 0 }

func (o *opener) record(f *storedFrame) *record {
	anchor := logs.Anchor{Seq: f.seq, ID: f.ID}
	r := &record{anchor: anchor, size: f.size, signer: f.Sender, author: f.Sender, former: !o.view.IsWriter(f.Sender)}
	_, body, padding, err := o.open(f)
	if err == nil && f.Type != frame.TypeAppend {
		err = errMalformed
	}
	if err == nil {
		r.head, r.items, err = decodeEntry(body)
	}
	if r.err = err; err != nil {
		return r
	}
	t := decodeTrailer(padding)
	if b := t[fieldReplaces]; len(b) == replacesSize {
		if r.items = nil; !o.isAdmin(f, t) {
			r.err = errDeletion
			return r
		}
		r.author, r.head.run, r.head.number = crypto.PublicKey(b), [8]byte(b[32:]), binary.BigEndian.Uint32(b[40:])
	}
	if b := t[fieldDeletes]; len(b) == len(entryID{}) {
		if id := entryID(b); id.check(o.log) == nil && (id.isBy(f.Sender) || o.isAdmin(f, t)) {
			r.deletes = id
		} else {
			r.err = errDeletion
		}
	}
	// Otherwise a member could store items that no admin can delete.
	if r.final = f.Flags&logs.FlagDeletion != 0; r.final && len(r.items) > 0 {
		return &record{anchor: r.anchor, size: r.size, signer: r.signer, err: errMalformed}
	}

	r.stamp = stamp{position: r.head.position(r.author), fresh: r.head.fresh}
	if b := t[fieldPrevious]; len(b) == linkSize {
		previous := decodeLink(b)
		r.previous = slices.Clone(b) // Without a copy, the whole plaintext would stay in memory.
		r.stamp.previous = position{counter: counter{r.stamp.run, previous.number}, time: millis(previous.time)}
		if previous.run != r.head.run {
			r.stamp.previous.run = nameRun(r.author, previous.run)
		}
	}
	r.id = newEntryID(o.log, r.head.run, r.stamp.counter)
	return r
}

// isAdmin reports whether the signer of a frame is an admin, or was one when the relay stored it. For that the relay
// vouches, and the owner's signature shows that it has ever been one.
func (o *opener) isAdmin(f *storedFrame, t trailer) bool {
	current := &o.view.Admins
	if current.Has(f.Sender) {
		return true
	}
	if f.Flags&logs.FlagAdmin == 0 {
		return false
	}
	earlier, err := roster.ParseAdmins(t[fieldAdmins])
	return err == nil && earlier.Owner == current.Owner && earlier.Group == current.Group && earlier.Has(f.Sender)
}
