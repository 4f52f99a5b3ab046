package sqlitestore

import (
	"database/sql"
	"math"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// This file converts between the types of package inbox and the columns of schema.sql.

// encodeAddress returns bytes that sort as inbox.Address.Compare does.
func encodeAddress(a inbox.Address) []byte {
	return append([]byte{byte(a.Realm)}, a.Name...)
}

func decodeAddress(b []byte) inbox.Address {
	if len(b) == 0 { // only in a damaged database
		return inbox.Address{}
	}
	return inbox.Address{Realm: inbox.Realm(b[0]), Name: string(b[1:])}
}

// encodeBytes returns a copy of b that is not nil, which the driver would store as NULL.
func encodeBytes(b []byte) []byte { return append([]byte{}, b...) }

// encodeSeq limits a number, which may come from a client, to the signed integers of SQLite.
func encodeSeq(seq uint64) int64 { return int64(min(seq, math.MaxInt64)) }

const never = math.MaxInt64

func encodeExpiry(t time.Time) int64 {
	if t.IsZero() {
		return never
	}
	return t.UnixMicro() // UnixNano would overflow in 2262, which the longest lifetime exceeds
}

func decodeExpiry(micros int64) time.Time {
	if micros == never {
		return time.Time{}
	}
	return time.UnixMicro(micros)
}

func now() int64 { return time.Now().UnixMicro() }

// The beginnings of the queries for eachEntry.
const (
	selectEntries = `SELECT seq, recipient, sender, id, form, flags, stored, expires, size, data FROM entries `
	selectHeaders = `SELECT seq, recipient, sender, id, form, flags, stored, expires, size, NULL FROM entries `
)

// eachEntry calls visit with each entry and the size of its data, as long as it asks for more.
func (q selection) eachEntry(visit func(e *inbox.Entry, size int) (more bool)) error {
	return q.each(func(rows *sql.Rows) (bool, error) {
		var e inbox.Entry
		var to, from, id []byte
		var stored, expires int64
		var size int
		if err := rows.Scan(&e.Seq, &to, &from, &id, &e.Form, &e.Flags, &stored, &expires, &size, &e.Data); err != nil {
			return false, err
		}
		e.To, e.From = decodeAddress(to), decodeAddress(from)
		e.Stored, e.Expires = time.UnixMicro(stored), decodeExpiry(expires)
		copy(e.ID[:], id)
		return visit(&e, size), nil
	})
}
