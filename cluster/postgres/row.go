package postgres

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// never is the value of entries.due for an entry that does not expire.
const never = math.MaxInt64

// nanos returns t in nanoseconds since 1970, or the nearest value that a bigint can hold.
func nanos(t time.Time) int64 { return int64(t.Sub(time.Unix(0, 0))) }

// An entryRow holds the columns of the table entries that derive from an inbox.Entry.
type entryRow struct {
	inbox, sender, pair, id, header, data []byte
	due                                   int64
}

// newEntryRow copies what it needs of e, except for its Data.
func newEntryRow(e *inbox.Entry) entryRow {
	r := entryRow{
		inbox:  addressKey(e.To),
		sender: addressKey(e.From),
		header: appendHeader(make([]byte, 0, headerSize+len(e.From.Name)), e),
		data:   e.Data,
		due:    never,
	}
	if r.data == nil {
		r.data = []byte{} // not NULL
	}
	both := append(make([]byte, 0, 160), byte(len(r.inbox)))
	pair := sha256.Sum256(append(append(both, r.inbox...), r.sender...))
	r.pair = pair[:16]
	if id := e.ID; id != (inbox.ID{}) {
		r.id = id[:]
	}
	if !e.Expires.IsZero() {
		r.due = nanos(e.Expires)
	}
	return r
}

// headerSize is the size of a header without its names.
const headerSize = 2 + 16 + 2*12 + 1 + 4

// appendHeader appends the fields of an entry that the database does not interpret:
//
//	form u8 ‖ flags u8 ‖ id ‖ stored ‖ expires ‖ sender's realm u8 ‖ length u32 ‖ sender's name ‖ recipient's name
//
// A time is seconds since 1970 (i64) and nanoseconds (u32). Numbers are big-endian. The recipient's
// name is present only if it is too long to be recovered from its key.
func appendHeader(b []byte, e *inbox.Entry) []byte {
	b = append(append(b, e.Form, e.Flags), e.ID[:]...)
	b = appendTime(appendTime(b, e.Stored), e.Expires)
	b = binary.BigEndian.AppendUint32(append(b, byte(e.From.Realm)), uint32(len(e.From.Name)))
	b = append(b, e.From.Name...)
	if len(e.To.Name) > maxPlainName {
		b = append(b, e.To.Name...)
	}
	return b
}

var errBadHeader = errors.New("a stored entry has an invalid header")

// parseEntry returns an entry without its Data. key is the addressKey of its recipient.
func parseEntry(key []byte, seq int64, header []byte) (*inbox.Entry, error) {
	if len(key) == 0 || len(header) < headerSize {
		return nil, errBadHeader
	}
	names := header[headerSize:]
	n := binary.BigEndian.Uint32(header[headerSize-4:])
	if uint64(n) > uint64(len(names)) {
		return nil, errBadHeader
	}
	to := names[n:]
	if len(to) == 0 {
		to = key[1:]
	}
	return &inbox.Entry{
		To:   inbox.Address{Realm: inbox.Realm(key[0]), Name: string(to)},
		From: inbox.Address{Realm: inbox.Realm(header[42]), Name: string(names[:n])},
		Form: header[0], Flags: header[1], ID: inbox.ID(header[2:18]),
		Stored: parseTime(header[18:]), Expires: parseTime(header[30:]),
		Seq: uint64(seq),
	}, nil
}

func appendTime(b []byte, t time.Time) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(t.Unix())), uint32(t.Nanosecond()))
}

func parseTime(b []byte) time.Time {
	t := time.Unix(int64(binary.BigEndian.Uint64(b)), int64(binary.BigEndian.Uint32(b[8:])))
	if t.IsZero() {
		return time.Time{}
	}
	return t
}
