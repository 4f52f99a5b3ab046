package membership

import (
	"encoding/binary"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

// The payload of an event is a header followed by records:
//
//	version u8 | queued u8 | { kind u8 | uvarint n | body n | uvarint m | data m }...
//
// queued is 1 if the payload came from the sender's ordered queue. Receivers ignore unknown kinds,
// and bytes at the end of a body, so adding either needs no new protocol number.
const (
	version    = 1
	headerSize = 2
)

// A Kind says what a record is about. The numbers are part of the protocol between nodes.
type Kind uint8

// Kinds of records.
const (
	kindMark    Kind = 0 // nothing; see Bus.Then
	kindChanged Kind = 1 // a set has changed
	kindItem    Kind = 2 // an item of a watched bucket has changed

	KindStored   Kind = 3  // a message has been stored for an address
	KindRescan   Kind = 4  // an inbox must be read from its start
	KindNotice   Kind = 5  // a notice for the sender of a message
	KindLive     Kind = 6  // a direct message that is not stored, or a copy of one that is
	KindEndpoint Kind = 7  // a message for an endpoint
	KindGroup    Kind = 8  // a publication to a group
	KindTopic    Kind = 9  // a publication to a topic
	KindErase    Kind = 10 // a retained value is cleared without a publication
	KindMove     Kind = 11 // a group has a new name
	KindMatched  Kind = 12 // a waiting session has been matched
	KindKick     Kind = 13 // sessions must be ended
	KindWakeMark Kind = 14 // a recipient has been woken, or has logged in since

	kindQuestion Kind = 15 // see Surveys
	kindAnswer   Kind = 16

	KindLog    Kind = 17 // a log or roster has changed
	KindPush   Kind = 18 // a message needs a push, unless its recipient's session answers
	KindJobs   Kind = 19 // jobs of a pool have been leased or released
	KindPlayer Kind = 20 // a session has gone to the end of the queue for a game
)

// A Record is one message on the bus.
type Record struct {
	Kind Kind
	Body Body
	Data []byte // a message's content; apart from Body, so that it is copied only once

	// These apply only to Bus.Publish.
	Writes []cluster.Write // committed together with the record
	Local  any             // passed to the handler on this node
}

func (r *Record) appendTo(payload []byte) []byte {
	return Body(append(payload, byte(r.Kind))).Bytes(r.Body).Bytes(r.Data)
}

// Payload returns the payload of an event with only this record, for a cluster.Change.
func (r Record) Payload() []byte { return r.appendTo([]byte{version, 0}) }

// A Body is an encoded sequence of fields. Each method appends one.
type Body []byte

// Uint appends a varint.
func (b Body) Uint(n uint64) Body { return binary.AppendUvarint(b, n) }

// Bool appends one byte.
func (b Body) Bool(v bool) Body {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// Bytes appends p with its length.
func (b Body) Bytes(p []byte) Body { return append(b.Uint(uint64(len(p))), p...) }

// Text appends s with its length.
func (b Body) Text(s string) Body { return append(b.Uint(uint64(len(s))), s...) }

// Address appends a realm and a name.
func (b Body) Address(a inbox.Address) Body { return b.Uint(uint64(a.Realm)).Text(a.Name) }

// ID appends 16 bytes.
func (b Body) ID(id [16]byte) Body { return append(b, id[:]...) }

// A Decoder reads the fields of a Body in order. Once one is missing, all are zero and OK returns
// false.
type Decoder struct {
	rest   []byte
	failed bool
}

// NewDecoder returns a decoder for body.
func NewDecoder(body []byte) *Decoder { return &Decoder{rest: body} }

// OK reports whether all fields so far were complete.
func (d *Decoder) OK() bool { return !d.failed }

func (d *Decoder) take(n uint64) []byte {
	if n > uint64(len(d.rest)) {
		d.rest, d.failed = nil, true
		return nil
	}
	p := d.rest[:n:n]
	d.rest = d.rest[n:]
	return p
}

func (d *Decoder) byte() byte {
	if p := d.take(1); p != nil {
		return p[0]
	}
	return 0
}

// Uint reads a varint.
func (d *Decoder) Uint() uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 {
		d.rest, d.failed = nil, true
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

// Bool reads one byte.
func (d *Decoder) Bool() bool { return d.byte() != 0 }

// Bytes returns a part of the body, without copying it.
func (d *Decoder) Bytes() []byte { return d.take(d.Uint()) }

// Text reads a string.
func (d *Decoder) Text() string { return string(d.Bytes()) }

// Address reads a realm and a name.
func (d *Decoder) Address() inbox.Address {
	return inbox.Address{Realm: inbox.Realm(d.Uint()), Name: d.Text()}
}

// ID reads 16 bytes.
func (d *Decoder) ID() (id [16]byte) {
	copy(id[:], d.take(uint64(len(id))))
	return id
}
