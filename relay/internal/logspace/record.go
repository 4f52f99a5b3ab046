package logspace

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"math/bits"
	"slices"
)

// A Source is the pseudonym of a network address; see package logsource. The zero Source stands for all
// writers that have no share: those of a private relay, and those of releases that kept no records.
type Source [8]byte

// A Part is the room that one source has added to a log.
type Part struct {
	Source Source
	Bytes  int64
}

// A Record lists the parts of a log's room, the largest first. It is never changed in place. Its encoding is
//
//	01 ‖ n × (source 8 ‖ bytes u64)
type Record []Part

const (
	recordVersion = 1
	partSize      = len(Source{}) + 8

	// maxParts bounds a record. That many sources can fill the room for logs anyway.
	maxParts = 64
)

var errRecord = errors.New("invalid record of a log's room")

// Room returns the sum of the parts.
func (r Record) Room() (bytes int64) {
	for _, p := range r {
		bytes += p.Bytes
	}
	return bytes
}

func (r Record) index(s Source) int {
	return slices.IndexFunc(r, func(p Part) bool { return p.Source == s })
}

// plus returns r with more bytes for a source. If it has too many parts, the smallest goes to the zero Source.
func (r Record) plus(s Source, bytes int64) Record {
	if bytes <= 0 {
		return r
	}
	r = append(make(Record, 0, len(r)+1), r...)
	if i := r.index(s); i >= 0 {
		r[i].Bytes += bytes
	} else {
		r = append(r, Part{s, bytes})
	}
	slices.SortStableFunc(r, func(a, b Part) int { return cmp.Compare(b.Bytes, a.Bytes) })
	if len(r) <= maxParts {
		return r
	}
	last := len(r) - 1
	if r[last].Source == (Source{}) {
		last--
	}
	bytes = r[last].Bytes
	return slices.Delete(r, last, last+1).plus(Source{}, bytes)
}

// scaled returns r with each part reduced in proportion, so that their sum is room.
func (r Record) scaled(room int64) (result Record) {
	if len(r) == 0 {
		return nil
	}
	total := uint64(r.Room())
	for _, p := range r[1:] {
		hi, lo := bits.Mul64(uint64(p.Bytes), uint64(max(room, 0)))
		share, _ := bits.Div64(hi, lo, total)
		result = result.plus(p.Source, int64(share))
	}
	return result.plus(r[0].Source, room-result.Room())
}

func (r Record) encode() []byte {
	b := []byte{recordVersion}
	for _, p := range r {
		b = binary.BigEndian.AppendUint64(append(b, p.Source[:]...), uint64(p.Bytes))
	}
	return b
}

func decodeRecord(b []byte) (r Record, err error) {
	if len(b) == 0 || b[0] != recordVersion || (len(b)-1)%partSize != 0 || len(b) > 1+maxParts*partSize {
		return nil, errRecord
	}
	for b := range slices.Chunk(b[1:], partSize) {
		p := Part{Source(b), int64(binary.BigEndian.Uint64(b[len(Source{}):]))}
		if p.Bytes <= 0 || p.Bytes > math.MaxInt64/maxParts || r.index(p.Source) >= 0 {
			return nil, errRecord
		}
		r = append(r, p)
	}
	return r, nil
}
