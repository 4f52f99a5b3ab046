// Package fileframe encodes the payloads of the frames of spec files.md, and has the sizes that both sides
// need. It uses no cryptography. Decoded values alias their input.
package fileframe

import (
	"encoding/binary"
	"errors"
	"math/bits"
	"strings"

	"github.com/sotto-relay/sotto/frame"
)

// Feature is what a relay that stores files lists in its capabilities.
const Feature = "files"

// LinksFeature is listed by a relay that also serves the download page.
const LinksFeature = "file-links"

// PublicFeature is listed by a relay that accepts FinishLink, and serves such files by HTTP to anybody.
const PublicFeature = "public-file-links"

// PrivateFilesFeature is listed by a relay that stores files, and at which not everybody can log in.
const PrivateFilesFeature = "private-files"

// RelayHeader has the relay's key, in hex, in each HTTP response about a public file.
const RelayHeader = "Sotto-Relay"

// PublicChunks is how many chunks clients ask for in one HTTP request, and the relay loads at a time.
const PublicChunks = 4

// Sizes in bytes.
const (
	HeaderSize      = 1024
	ChunkSize       = 64 << 10
	TagSize         = 16
	SealedChunkSize = ChunkSize + TagSize
	SegmentChunks   = 16
	SegmentSize     = SegmentChunks * SealedChunkSize
	MaxSize         = 1<<48 - 1 // of any size, offset or time
)

// PaddedSize returns the size of the plaintext of a file whose content has the given size. It does not
// use wire.PadUp, because an int may have only 32 bits.
func PaddedSize(content int64) int64 {
	n := HeaderSize + content
	exponent := bits.Len64(uint64(n)) - 1
	mask := int64(1)<<(exponent-bits.Len(uint(exponent))) - 1
	return (n + mask) &^ mask
}

// SealedSize returns what the relay stores for content of the given size.
func SealedSize(content int64) int64 {
	n := PaddedSize(content)
	return n + (n+ChunkSize-1)/ChunkSize*TagSize
}

// An ID names a file.
type ID [16]byte

// An Op is the operation of a request.
type Op uint8

const (
	Create Op = 1 + iota
	Segment
	Data
	Finish
	Read
	Erase
	FinishLink // a Finish that marks the file as a link
)

// A Request is the payload of a FILE frame.
type Request struct {
	Op     Op
	File   [16]byte // the ID for Read, otherwise the token; not for Data
	Size   int64    // for Create, Finish and FinishLink
	TTL    int64    // for Finish and FinishLink, in seconds
	Offset int64    // for Read; for Segment, a multiple of SegmentSize
	Length int      // for Segment and Read
	Data   []byte   // for Data
}

// ErrMalformed is the error of the decoders.
var ErrMalformed = errors.New("malformed file frame")

// Append appends the encoded payload to dst.
func (r *Request) Append(dst []byte) []byte {
	be := binary.BigEndian
	if dst = append(dst, byte(r.Op)); r.Op == Data {
		return append(dst, r.Data...)
	}
	dst = append(dst, r.File[:]...)
	switch r.Op {
	case Create:
		return be.AppendUint64(dst, uint64(r.Size))
	case Segment:
		return be.AppendUint32(be.AppendUint32(dst, uint32(r.Offset/SegmentSize)), uint32(r.Length))
	case Finish, FinishLink:
		return be.AppendUint64(be.AppendUint64(dst, uint64(r.Size)), uint64(r.TTL))
	case Read:
		return be.AppendUint32(be.AppendUint64(dst, uint64(r.Offset)), uint32(r.Length))
	}
	return dst
}

// DecodeRequest decodes the payload of a FILE frame.
func DecodeRequest(b []byte) (r Request, err error) {
	if len(b) > 0 && Op(b[0]) == Data {
		return Request{Op: Data, Data: b[1:]}, nil
	}
	if len(b) < 1+len(r.File) {
		return r, ErrMalformed
	}
	be := binary.BigEndian
	r.Op, r.File, b = Op(b[0]), [16]byte(b[1:]), b[1+len(r.File):]
	valid := true
	switch {
	case r.Op == Create && len(b) == 8:
		r.Size = int64(be.Uint64(b))
	case r.Op == Segment && len(b) == 8:
		r.Offset, r.Length = int64(be.Uint32(b))*SegmentSize, int(be.Uint32(b[4:]))
		valid = r.isWithinSegment()
	case (r.Op == Finish || r.Op == FinishLink) && len(b) == 16:
		r.Size, r.TTL = int64(be.Uint64(b)), int64(be.Uint64(b[8:]))
		valid = r.Size > 0
	case r.Op == Read && len(b) == 12:
		r.Offset, r.Length = int64(be.Uint64(b)), int(be.Uint32(b[8:]))
		valid = r.isWithinSegment()
	default:
		valid = r.Op == Erase && len(b) == 0
	}
	if !valid || uint64(r.Size|r.TTL|r.Offset) > MaxSize {
		return Request{}, ErrMalformed
	}
	return r, nil
}

func (r *Request) isWithinSegment() bool {
	return r.Length > 0 && r.Offset%SegmentSize+int64(r.Length) <= SegmentSize
}

// A Reply is the payload of a FILE_REPLY frame.
type Reply struct {
	Last   bool
	Code   frame.Code // not zero in a refusal, which is always the last reply
	Reason string     // only in a refusal
	Result []byte     // never in a refusal
}

// Append appends the encoded payload to dst.
func (r *Reply) Append(dst []byte) []byte {
	var last byte
	if r.Last {
		last = 1
	}
	dst = binary.BigEndian.AppendUint16(append(dst, last), uint16(r.Code))
	return append(append(dst, r.Reason...), r.Result...)
}

// DecodeReply decodes the payload of a FILE_REPLY frame.
func DecodeReply(b []byte) (Reply, error) {
	if len(b) < 3 || b[0] > 1 {
		return Reply{}, ErrMalformed
	}
	if code := frame.Code(binary.BigEndian.Uint16(b[1:])); code != 0 {
		return Reply{Last: true, Code: code, Reason: strings.ToValidUTF8(string(b[3:]), "\uFFFD")}, nil
	}
	return Reply{Last: b[0] == 1, Result: b[3:]}, nil
}
