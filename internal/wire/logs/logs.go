// Package logs encodes the payloads of the frames of spec logs.md, as far as a relay can read them. It
// uses no cryptography. Decoded values alias their input.
package logs

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"

	"github.com/sotto-relay/sotto/frame"
)

// Feature is what a relay that keeps logs lists in its capabilities.
const Feature = "logs"

// ErrMalformed is the error of the decoders of frames.
var ErrMalformed = errors.New("malformed log frame")

// A Group is the address of a group: a hash of its owner and id.
type Group [16]byte

// Roster returns the ID that stands for the group's roster.
func (g Group) Roster() (id ID) {
	copy(id[:], g[:])
	return id
}

// An ID names a log: group 16 ‖ kind ‖ hash of the name 15.
type ID [32]byte

// A Kind says what an ID names.
type Kind uint8

const (
	KindRoster Kind = iota
	KindFeed
	KindDocument
	KindSnapshot // only in a relay's store
	KindMove     // likewise
)

func (id ID) Group() Group { return Group(id[:]) }
func (id ID) Kind() Kind   { return Kind(id[len(Group{})]) }

// IsLog reports whether id names a feed or a document.
func (id ID) IsLog() bool { return id.Kind() == KindFeed || id.Kind() == KindDocument }

// Snapshot returns the ID under which a relay stores the snapshot of a document.
func (id ID) Snapshot() ID {
	id[len(Group{})] = byte(KindSnapshot)
	return id
}

// Log returns the document of a snapshot and the roster of a move. It returns other IDs unchanged.
func (id ID) Log() ID {
	if id.Kind() == KindMove {
		return id.Group().Roster()
	}
	if id.Kind() == KindSnapshot {
		id[len(Group{})] = byte(KindDocument)
	}
	return id
}

// An Anchor names an entry. The zero Anchor stands for none.
type Anchor struct {
	Seq uint64
	ID  [16]byte
}

// AnchorSize is the size of an encoded Anchor.
const AnchorSize = 8 + 16

// Append appends the encoded anchor to dst.
func (a Anchor) Append(dst []byte) []byte {
	return append(binary.BigEndian.AppendUint64(dst, a.Seq), a.ID[:]...)
}

// DecodeAnchor decodes the first AnchorSize bytes of b, which must have them.
func DecodeAnchor(b []byte) Anchor { return Anchor{binary.BigEndian.Uint64(b), [16]byte(b[8:])} }

// A Header is the part of an APPEND or SNAPSHOT payload that is not encrypted.
type Header struct {
	Log    ID
	Epoch  uint32
	Anchor Anchor // only in a SNAPSHOT
}

// Append appends the header of a frame of type t to dst.
func (h *Header) Append(dst []byte, t frame.Type) []byte {
	dst = binary.BigEndian.AppendUint32(append(dst, h.Log[:]...), h.Epoch)
	if t == frame.TypeSnapshot {
		dst = h.Anchor.Append(dst)
	}
	return dst
}

// DecodeHeader splits an APPEND or SNAPSHOT payload into its header and the encrypted rest.
func DecodeHeader(t frame.Type, b []byte) (h Header, encrypted []byte, err error) {
	const size = len(ID{}) + 4
	if len(b) < size {
		return Header{}, nil, ErrMalformed
	}
	h, b = Header{Log: ID(b), Epoch: binary.BigEndian.Uint32(b[len(ID{}):])}, b[size:]
	switch {
	case t == frame.TypeAppend && h.Log.IsLog():
		return h, b, nil
	case t == frame.TypeSnapshot && h.Log.Kind() == KindDocument && len(b) >= AnchorSize:
		h.Anchor = DecodeAnchor(b)
		return h, b[AnchorSize:], nil
	}
	return Header{}, nil, ErrMalformed
}

// A Mode says what a READ asks for.
type Mode uint8

const (
	Follow     Mode = iota // the entries after the anchor
	Stop                   // the end of the read with this frame's id
	Check                  // only whether the log may be read, and whether it is empty
	Part                   // the roster, with only the reader's part of the key block
	Watch                  // like Follow, for a document, with replies that have the flag SnapshotChanged
	Before                 // Before asks for a feed's last entries below the anchor's seq, in one reply.
	Find                   // Find asks for the entry of a feed that has the anchor's ID and is from Read.Sender.
	Invitation             // like Part, but without the earlier log keys, and without counting as use of the group
)

// A Read is the payload of a READ frame.
type Read struct {
	Log    ID
	Mode   Mode
	After  Anchor
	Credit uint32   // Credit counts bytes, or entries in the mode Before.
	Sender [32]byte // only for Find
}

// Append appends the encoded payload to dst.
func (r *Read) Append(dst []byte) []byte {
	dst = append(append(dst, r.Log[:]...), byte(r.Mode))
	dst = binary.BigEndian.AppendUint32(r.After.Append(dst), r.Credit)
	if r.Mode == Find {
		dst = append(dst, r.Sender[:]...)
	}
	return dst
}

// DecodeRead decodes the payload of a READ frame.
func DecodeRead(b []byte) (Read, error) {
	const anchorAt = len(ID{}) + 1
	const size = anchorAt + AnchorSize + 4
	if len(b) < size {
		return Read{}, ErrMalformed
	}
	r := Read{Log: ID(b), Mode: Mode(b[anchorAt-1]), After: DecodeAnchor(b[anchorAt:]), Credit: binary.BigEndian.Uint32(b[size-4:])}
	if r.Mode == Find && len(b) == size+len(r.Sender) {
		r.Sender = [32]byte(b[size:])
	} else if r.Mode == Find || len(b) != size {
		return Read{}, ErrMalformed
	}
	if !r.Mode.appliesTo(r.Log) {
		return Read{}, ErrMalformed
	}
	return r, nil
}

func (m Mode) appliesTo(id ID) bool {
	isRoster := id == id.Group().Roster()
	switch m {
	case Follow, Stop, Check:
		return isRoster || id.IsLog()
	case Part, Invitation:
		return isRoster
	case Watch:
		return id.Kind() == KindDocument
	case Before, Find:
		return id.Kind() == KindFeed
	}
	return false
}

// Flags of a Reply.
const (
	Last            = 1 << iota // no further reply to the frame follows
	CaughtUp                    // the log had no later entry; for Before, no earlier one
	SnapshotWanted              // the relay asks this reader for a snapshot
	SnapshotChanged             // the reply has only Reply.Snapshot; never combined with other flags
	Outlived                    // the reply begins a feed whose earlier entries, if it had any, have expired or were lost
	Moved                       // the group has moved; GetMoveVerb tells where
)

// A Reply is the payload of a LOG_REPLY frame.
type Reply struct {
	Flags   uint8
	Roster  [16]byte   // the id of the relay's roster, or zero if the session's key is not on it
	Code    frame.Code // not zero in a refusal
	Reason  string     // only in a refusal
	Entries []Entry    // never in a refusal

	// Snapshot is the id of the document's snapshot, or zero if it has none. It is encoded only if Flags
	// is SnapshotChanged, as an entry with seq 0.
	Snapshot [16]byte
}

// ReplyOverhead is what a LOG_REPLY frame with one entry has in addition to that entry's frame.
const ReplyOverhead = frame.BrepHeaderSize + replySize + entrySize

const replySize, entrySize = 1 + 16 + 2, 8 + 4

// An Entry is a stored frame.
type Entry struct {
	Seq   uint64
	Frame []byte
}

// Append appends the encoded payload to dst.
func (r *Reply) Append(dst []byte) []byte {
	dst = r.AppendPrefix(dst)
	for i, e := range r.Entries {
		if i > 0 {
			dst = e.appendHead(dst)
		}
		dst = append(dst, e.Frame...)
	}
	return dst
}

// AppendPrefix appends the encoded payload up to the first entry's frame. The rest, its body, is the same
// for all readers of these entries.
func (r *Reply) AppendPrefix(dst []byte) []byte {
	dst = append(append(dst, r.Flags), r.Roster[:]...)
	dst = append(binary.BigEndian.AppendUint16(dst, uint16(r.Code)), r.Reason...)
	if r.Flags == SnapshotChanged {
		return append(Entry{Frame: r.Snapshot[:]}.appendHead(dst), r.Snapshot[:]...)
	}
	if len(r.Entries) > 0 {
		dst = r.Entries[0].appendHead(dst)
	}
	return dst
}

// Body returns the body of a reply with the given entries. That of a single entry is its frame, and not a copy.
func Body(entries []Entry) []byte {
	if len(entries) == 1 {
		return entries[0].Frame
	}
	parts, heads := make([][]byte, 0, 2*len(entries)), make([]byte, 0, entrySize*len(entries))
	for i, e := range entries {
		if i > 0 {
			heads = e.appendHead(heads)
			parts = append(parts, heads[len(heads)-entrySize:])
		}
		parts = append(parts, e.Frame)
	}
	return bytes.Join(parts, nil) // unlike make, it need not clear the memory first
}

// BodySize returns the length of Body.
func BodySize(entries []Entry) int {
	size := 0
	for _, e := range entries {
		size += entrySize + len(e.Frame)
	}
	return max(size-entrySize, 0)
}

func (e Entry) appendHead(dst []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(dst, e.Seq), uint32(len(e.Frame)))
}

// DecodeReply decodes the payload of a LOG_REPLY frame. It does not look into the entries' frames.
func DecodeReply(b []byte) (Reply, error) {
	if len(b) < replySize {
		return Reply{}, ErrMalformed
	}
	r := Reply{Flags: b[0], Roster: [16]byte(b[1:]), Code: frame.Code(binary.BigEndian.Uint16(b[17:]))}
	if b = b[replySize:]; r.Code != 0 {
		r.Flags |= Last
		r.Reason = strings.ToValidUTF8(string(b), "\uFFFD")
		return r, nil
	}
	if r.Flags == SnapshotChanged {
		const size = len(r.Snapshot)
		if len(b) != entrySize+size || binary.BigEndian.Uint64(b) != 0 || binary.BigEndian.Uint32(b[8:]) != uint32(size) {
			return Reply{}, ErrMalformed
		}
		r.Snapshot = [size]byte(b[entrySize:])
		return r, nil
	}
	var err error
	if r.Entries, err = decodeEntries(b); err != nil {
		return Reply{}, err
	}
	return r, nil
}

func decodeEntries(b []byte) (entries []Entry, err error) {
	for len(b) > 0 {
		if len(b) < entrySize+frame.BrepHeaderSize {
			return nil, ErrMalformed
		}
		seq, n := binary.BigEndian.Uint64(b), binary.BigEndian.Uint32(b[8:])
		if b = b[entrySize:]; n < frame.BrepHeaderSize || uint64(n) > uint64(len(b)) {
			return nil, ErrMalformed
		}
		entries, b = append(entries, Entry{seq, b[:n:n]}), b[n:]
	}
	return entries, nil
}
