package history

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

var errMalformed = errors.New("history: dropped a malformed entry")

// An Entry is what one call of Append, Post, Delete or Snapshot has stored. One without items only carries
// flags, or Deleted. The application may keep and modify it.
type Entry struct {
	ID    string           // the same for all readers; empty for a snapshot, or if there are no items
	From  crypto.PublicKey // the author, who signed it
	Time  time.Time        // Time was read from the author's clock.
	Items [][]byte

	// Deleted is the ID of an entry that From has deleted. The application should remove that, if it has it.
	Deleted string

	Gap      bool // entries may be missing before this one
	Snapshot bool // the only item is a document's state, which stands for all earlier entries
	Former   bool // the author is no longer a member or, in a read-only group, is not a writer now
	CaughtUp bool // the log had no later entry

	// Expired is set on the first Entry that Read yields from the start of a feed, if the group is older than the relay
	// keeps entries, or the relay has lost it: any earlier ones are gone. If all are, that Entry has no items.
	Expired bool

	// SnapshotWanted asks the reader of a document to call Log.Snapshot with this entry's cursor.
	SnapshotWanted bool

	cursor Cursor
}

// Cursor returns the position after the entry.
func (e *Entry) Cursor() Cursor { return e.cursor }

// An entryHead precedes the items in the body of an APPEND frame.
type entryHead struct {
	run        [8]byte
	number     uint32
	time       time.Time
	foundEmpty bool
	fresh      bool // the entry has not been sent before
}

const (
	linkSize      = 8 + 4 + 8 // a head without its flags, which names an entry to the same author's next one
	entryHeadSize = linkSize + 1
)

// put writes h to the start of a body.
func (h *entryHead) put(body []byte) {
	b := binary.BigEndian.AppendUint32(append(body[:0], h.run[:]...), h.number)
	binary.BigEndian.AppendUint64(b, uint64(h.time.UnixMilli()))
	if body[linkSize] = 0; h.foundEmpty {
		body[linkSize] |= 1
	}
	if h.fresh {
		body[linkSize] |= 2
	}
}

// decodeLink decodes the first linkSize bytes of b, which must have them.
func decodeLink(b []byte) entryHead {
	return entryHead{run: [8]byte(b), number: binary.BigEndian.Uint32(b[8:]), time: decodeTime(b[12:])}
}

func (h *entryHead) position(author crypto.PublicKey) position {
	return position{counter: counter{nameRun(author, h.run), h.number}, author: authorTag(author[:]), time: millis(h.time)}
}

// millis returns a time as a cursor holds it.
func millis(t time.Time) uint64 { return min(uint64(t.UnixMilli()), maxTime) }

// The fields of a trailer.
const (
	fieldPrevious = iota // the link of the entry that the author wrote before
	fieldDeletes         // an entryID
	fieldReplaces        // author 32 ‖ run 8 ‖ number u32, of an entry that an admin has deleted
	fieldAdmins          // the signed list that names the signer as an admin
	fieldCount
)

// A trailer follows the body of an entry, in its padding. Each field is
// empty or absent if it does not apply.
type trailer [fieldCount][]byte

func (t *trailer) append(b []byte) []byte {
	for i, value := range t {
		if len(value) > 0 {
			b = appendField(append(b, byte(i+1)), value)
		}
	}
	return b
}

// decodeTrailer ignores unknown fields, and what follows a malformed one.
func decodeTrailer(b []byte) (t trailer) {
	for len(b) > 0 && b[0] != 0 {
		value, rest, _ := cutField(b[1:])
		if b[0] <= fieldCount {
			t[b[0]-1] = value
		}
		b = rest
	}
	return t
}

func decodeEntry(body []byte) (h entryHead, items [][]byte, err error) {
	if len(body) < entryHeadSize {
		return h, nil, errMalformed
	}
	h = decodeLink(body)
	h.foundEmpty, h.fresh = body[linkSize]&1 != 0, body[linkSize]&2 != 0
	for rest := body[entryHeadSize:]; len(rest) > 0; {
		var item []byte
		if item, rest, err = cutField(rest); err != nil {
			return h, nil, err
		}
		items = append(items, item)
	}
	if h.number == 0 {
		return h, nil, errMalformed
	}
	return h, items, nil
}

func encodeSnapshot(now time.Time, at Cursor, state []byte) []byte {
	return append(appendField(binary.BigEndian.AppendUint64(nil, uint64(now.UnixMilli())), at.encodeV1()), state...)
}

func decodeSnapshot(body []byte) (made time.Time, at Cursor, state []byte, err error) {
	if len(body) < 8 {
		return made, at, nil, errMalformed
	}
	encoded, state, err := cutField(body[8:])
	if err == nil {
		at, err = decodeCursorV1(encoded)
	}
	if err != nil {
		return made, at, nil, errMalformed
	}
	made = decodeTime(body)
	at.claimed = max(1, millis(made))
	return made, at, state, nil
}

func decodeTime(b []byte) time.Time { return time.UnixMilli(int64(binary.BigEndian.Uint64(b))) }

func appendField(b, field []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(field))), field...)
}

func cutField(b []byte) (field, rest []byte, err error) {
	if len(b) < 4 || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-4) {
		return nil, nil, errMalformed
	}
	end := 4 + int(binary.BigEndian.Uint32(b))
	return b[4:end:end], b[end:], nil
}
