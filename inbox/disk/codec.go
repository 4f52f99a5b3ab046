package disk

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/fields"
)

// What is in Pebble. Integers are big-endian; every value ends with a CRC-32C of
// the value and then the key, so that a value under the wrong key is damaged too.
//
//	key                              value
//	'e' seq:8                        an entry: kind:1 form:1 flags:1 id:16 to from
//	                                 stored expires size:4, and its data if kind lacks external
//	'd' seq:8 part:2                 a part of the data of an entry with external
//	's' len:2 bucket key             a value of the state
//	'm' "id"                         the store's id:16
//	'm' "seq"                        a bound:8 on the numbers given
//	'm' "time"                       the time:12 last recorded
//	'm' "sum"                        a sum:40
//	'm' "extended-v1"                a seq:8 and a time:12; see logExtension
//	'm' "replaced" 'l' log:32 seq:8  the kind:1 that an entry had before it was replaced; see logreplace.go
//
// to and from are realm:1 len:2 name; stored and expires seconds:8 nanoseconds:4
// from 1970. Numbers are unique in the store, so entries stand in the order in
// which they came: writing appends, and what is gone goes in whole files.
// The keys of logs are in logcodec.go.
const (
	entrySpace = 'e'
	dataSpace  = 'd'
	stateSpace = 's'
	metaSpace  = 'm'
)

// kinds of an entry, bits
const (
	external = 1 << iota // the data is under a key of its own
	counted              // put with a Quota.SenderTotal
)

// inlineMax is the most data that stands with its entry. Open reads it, and each
// key costs: so messages of chats are in, files are not.
const inlineMax = 2048

const (
	seqKeySize  = 9
	partKeySize = 11
)

// partSize is the size of the parts of data that stands alone. For a block whose
// checksum is wrong Pebble tries which bit was flipped, which takes half a second
// for one of this size, and half a minute for one of a megabyte.
const partSize = 32 << 10

const (
	maxName = 1<<16 - 1
	maxData = 1 << 30
)

const sumSize = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var errDamaged = errors.New("damaged")

func seqKey(space byte, seq uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{space}, seq)
}

func partKey(seq uint64, part int) []byte {
	return binary.BigEndian.AppendUint16(seqKey(dataSpace, seq), uint16(part))
}

// parts returns in how many parts the data of an entry stands alone.
func parts(size int) int {
	if size <= inlineMax {
		return 0
	}
	return (size + partSize - 1) / partSize
}

func metaKey(name string) []byte { return append([]byte{metaSpace}, name...) }

func stateKey(bucket, key string) []byte {
	k := make([]byte, 0, 3+len(bucket)+len(key))
	k = binary.BigEndian.AppendUint16(append(k, stateSpace), uint16(len(bucket)))
	return append(append(k, bucket...), key...)
}

// A sealer ends values with their sums. The sum of the value is made where the
// value is; that of the key may wait until the key is known.
type sealer struct{ sum uint32 }

func newSealer(body []byte) sealer { return sealer{crc32.Checksum(body, castagnoli)} }

func (s sealer) seal(body, key []byte) []byte {
	return binary.BigEndian.AppendUint32(body, crc32.Update(s.sum, castagnoli, key))
}

// seqValue returns the value that holds a Seq.
func seqValue(seq uint64, key []byte) []byte {
	return seal(binary.BigEndian.AppendUint64(make([]byte, 0, 8+sumSize), seq), key)
}

// seal returns body with its sum behind it.
func seal(body, key []byte) []byte { return newSealer(body).seal(body, key) }

// unseal returns the body of a value.
func unseal(value, key []byte) ([]byte, error) {
	n := len(value) - sumSize
	if n < 0 {
		return nil, errDamaged
	}
	body := value[:n]
	if crc32.Update(crc32.Checksum(body, castagnoli), castagnoli, key) != binary.BigEndian.Uint32(value[n:]) {
		return nil, errDamaged
	}
	return body, nil
}

// A header is what is stored of an entry beside its data.
type header struct {
	kind            uint8
	form, flags     uint8
	id              inbox.ID
	to, from        inbox.Address
	stored, expires stamp
	size            int
}

const flagsOffset = 2 // in an encoded header

const headerFixed = 3 + 16 + 2*3 + 2*12 + 4

// length returns the number of bytes of an encoded header.
func (h *header) length() int { return headerFixed + len(h.to.Name) + len(h.from.Name) }

func (h *header) append(b []byte) []byte {
	b = append(b, h.kind, h.form, h.flags)
	b = append(b, h.id[:]...)
	b = appendAddress(b, h.to)
	b = appendAddress(b, h.from)
	b = h.stored.append(b)
	b = h.expires.append(b)
	return binary.BigEndian.AppendUint32(b, uint32(h.size))
}

// parseEntry parses the body of an entry. data is the rest of it, nil when it is
// external.
func parseEntry(body []byte) (h header, data []byte, err error) {
	r := newReader(body)
	h.kind, h.form, h.flags = r.Uint8(), r.Uint8(), r.Uint8()
	copy(h.id[:], r.Next(len(h.id)))
	h.to, h.from = r.address(), r.address()
	h.stored, h.expires = r.stamp(), r.stamp()
	h.size = int(r.Uint32())
	if h.kind&external == 0 {
		if len(r.Rest) != h.size {
			return h, nil, errDamaged
		}
		data, r.Rest = r.Rest, nil
	}
	if r.Failed || len(r.Rest) > 0 || h.size < 0 || h.kind&^(external|counted) != 0 {
		return h, nil, errDamaged
	}
	return h, data, nil
}

func appendAddress(b []byte, a inbox.Address) []byte {
	b = append(b, byte(a.Realm))
	b = binary.BigEndian.AppendUint16(b, uint16(len(a.Name)))
	return append(b, a.Name...)
}

// A stamp is a time without a zone, small and exact.
type stamp struct {
	sec  int64
	nsec uint32
}

func newStamp(t time.Time) stamp { return stamp{t.Unix(), uint32(t.Nanosecond())} }

func (s stamp) time() time.Time {
	return time.Unix(s.sec, int64(s.nsec)).UTC()
}

func (s stamp) before(t stamp) bool { return s.sec < t.sec || s.sec == t.sec && s.nsec < t.nsec }

func earlier(s, t stamp) stamp {
	if t.before(s) {
		return t
	}
	return s
}

func later(s, t stamp) stamp {
	if s.before(t) {
		return t
	}
	return s
}

func (s stamp) append(b []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(s.sec)), s.nsec)
}

// A reader takes the fields of a record or a key.
type reader struct{ fields.Reader }

func newReader(b []byte) reader { return reader{fields.Reader{Rest: b}} }

func (r *reader) address() inbox.Address {
	realm := inbox.Realm(r.Uint8())
	return inbox.Address{Realm: realm, Name: string(r.Next(int(r.Uint16())))}
}

func (r *reader) stamp() stamp { return stamp{int64(r.Uint64()), r.Uint32()} }
