package disk

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/sotto-relay/sotto/inbox"
)

// The keys of logs, which only a store of version 2 has. The conventions are those of codec.go.
//
//	key                              value
//	'h' log:32                       the head: messages:8 bytes:8 cost:8 first:8 last:8 oldest:12 due:12 latest:12
//	'l' log:32 seq:8                 an entry as under 'e', followed by previous:8 early:1
//	'i' log:32 from id:16            the seq:8 of the entry with that sender and ID
//	'o' log:32 expires:12 seq:8      nothing; it exists for each early entry
//
// Large data is under 'd', like that of other entries. Open reads only the heads. All but the entries can
// be derived, which is what a rescue does.
const (
	headSpace  = 'h'
	logSpace   = 'l'
	idSpace    = 'i'
	earlySpace = 'o'
)

const (
	logRealm = 6 // relay.RealmLog

	logPrefixSize  = 1 + len(logID{})
	logKeySize     = logPrefixSize + 8
	logTrailerSize = 9
)

// A logID is the name of an inbox that is a log.
type logID [32]byte

// logOf reports whether an inbox is a log.
func logOf(to inbox.Address) (id logID, ok bool) {
	if to.Realm != logRealm {
		return id, false
	}
	return to.Key()
}

func (id logID) address() inbox.Address { return inbox.Address{Realm: logRealm, Name: string(id[:])} }

func (id logID) compare(other logID) int { return bytes.Compare(id[:], other[:]) }

// prefix returns what the log's keys in a space begin with, with capacity for the usual rest.
func (id logID) prefix(space byte) []byte {
	return append(append(make([]byte, 0, 96), space), id[:]...)
}

func (id logID) entryKey(seq uint64) []byte {
	return binary.BigEndian.AppendUint64(id.prefix(logSpace), seq)
}

func (id logID) idKey(from inbox.Address, message inbox.ID) []byte {
	return append(appendAddress(id.prefix(idSpace), from), message[:]...)
}

func (id logID) earlyKey(expires stamp, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(expires.append(id.prefix(earlySpace)), seq)
}

// never is the deadline of an entry that does not expire.
var never = stamp{sec: math.MaxInt64}

// A logHead describes a log that has entries.
type logHead struct {
	messages    int
	bytes, cost int64
	first, last uint64 // no entry has a Seq outside this range
	oldest      stamp  // when the first entry was stored
	due, latest stamp  // no entry has a deadline outside this range
}

func (h *logHead) append(b []byte) []byte {
	for _, v := range []uint64{uint64(h.messages), uint64(h.bytes), uint64(h.cost), h.first, h.last} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return h.latest.append(h.due.append(h.oldest.append(b)))
}

func parseLogHead(key, body []byte) (id logID, h logHead, err error) {
	r := newReader(body)
	messages := r.Uint64()
	h.messages, h.bytes, h.cost = int(messages), int64(r.Uint64()), int64(r.Uint64())
	h.first, h.last = r.Uint64(), r.Uint64()
	h.oldest, h.due, h.latest = r.stamp(), r.stamp(), r.stamp()
	if len(key) != logPrefixSize || r.Failed || len(r.Rest) > 0 || messages == 0 || messages > math.MaxInt || h.first > h.last {
		return id, h, errDamaged
	}
	return logID(key[1:]), h, nil
}

// A logEntry is an entry of a log.
type logEntry struct {
	header
	seq      uint64
	previous uint64 // the Seq of the entry that was added before it; see logView.scanTail
	early    bool   // it expires before an entry that was added earlier
	data     []byte // unless it is external
}

func (e *logEntry) deadline() stamp {
	if e.expires.time().IsZero() {
		return never
	}
	return e.expires
}

func (e *logEntry) cost() int64 { return cost(e.to, e.from, e.size) }

func (e *logEntry) entry(data []byte) *inbox.Entry {
	return &inbox.Entry{
		To: e.to, From: e.from, ID: e.id, Form: e.form, Flags: e.flags, Data: data,
		Stored: e.stored.time(), Expires: e.expires.time(), Seq: e.seq,
	}
}

func (e *logEntry) appendTrailer(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, e.previous)
	if e.early {
		return append(b, 1)
	}
	return append(b, 0)
}

// parseLogEntry returns an entry whose data is a part of body.
func parseLogEntry(key, body []byte) (e logEntry, err error) {
	n := len(body) - logTrailerSize
	if n < 0 || len(key) != logKeySize {
		return e, errDamaged
	}
	if e.header, e.data, err = parseEntry(body[:n]); err != nil {
		return e, err
	}
	e.seq, e.previous = binary.BigEndian.Uint64(key[logPrefixSize:]), binary.BigEndian.Uint64(body[n:])
	early := body[len(body)-1]
	e.early = early == 1
	if id, ok := logOf(e.to); !ok || id != logID(key[1:]) || early > 1 || e.previous >= e.seq {
		return e, errDamaged
	}
	return e, nil
}
