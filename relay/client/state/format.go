package state

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// The log is a header followed by frames, and then by any number of zeros.
// Integers are big-endian, and checksums are CRC-32C.
//
//	header  "sotto state\n" ‖ version u32 ‖ generation u64 ‖ committed u64 ‖ checksum u32 of all that
//	frame   checksum u32 ‖ length u64 ‖ changes
//	change  kind u8 ‖ slot uvarint ‖ bucket ‖ key ‖ value, the last three each as length uvarint ‖ bytes
//
// The generation is random, and is new each time the file is rewritten. A frame's checksum covers the generation,
// the frame's offset u64 and the rest of the frame, so that it is valid in one place only. Its changes take effect together.
//
// Committed is the length of the file that is known to be on disk. It tells damage from an interrupted write:
// all frames before it must be valid, and what follows it may be incomplete.
//
// Later versions must keep the size of the header and the places of the version and the checksum.
const (
	magic         = "sotto state\n"
	formatVersion = 1
	headerSize    = int64(len(magic) + 4 + 8 + 8 + 4)
	frameHeadSize = 4 + 8
)

// The kinds of change.
const (
	kindPut    = 1
	kindDelete = 2 // has an empty value
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var errNewer = errors.New("the file was written by a newer version of sotto; upgrade this program")

type header struct {
	generation uint64
	committed  int64
}

func (h header) encode() []byte {
	b := binary.BigEndian.AppendUint32([]byte(magic), formatVersion)
	b = binary.BigEndian.AppendUint64(b, h.generation)
	b = binary.BigEndian.AppendUint64(b, uint64(h.committed))
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func decodeHeader(b [headerSize]byte) (header, error) {
	content, checksum := b[:headerSize-4], binary.BigEndian.Uint32(b[headerSize-4:])
	fields, ok := bytes.CutPrefix(content, []byte(magic))
	if !ok || checksum != crc32.Checksum(content, castagnoli) {
		return header{}, damaged("its header is invalid")
	}
	if binary.BigEndian.Uint32(fields) != formatVersion {
		return header{}, errNewer
	}
	h := header{generation: binary.BigEndian.Uint64(fields[4:]), committed: int64(binary.BigEndian.Uint64(fields[12:]))}
	if h.committed < headerSize {
		return header{}, damaged("its header is invalid")
	}
	return h, nil
}

// A change puts or deletes one value.
type change struct {
	kind   byte
	bucket bucketID
	key    string
	value  []byte
}

// size returns roughly how many bytes the change takes in a frame.
func (c change) size() int64 { return int64(6 + len(c.bucket.name) + len(c.key) + len(c.value)) }

// encodeFrame returns the frame that follows the committed part of a file.
func encodeFrame(at header, changes []change) []byte {
	size := int64(frameHeadSize)
	for _, c := range changes {
		size += c.size()
	}
	b := make([]byte, frameHeadSize, size+size/64)
	for _, c := range changes {
		b = binary.AppendUvarint(append(b, c.kind), c.bucket.slot)
		b = appendField(b, c.bucket.name)
		b = appendField(b, c.key)
		b = appendField(b, c.value)
	}
	binary.BigEndian.PutUint64(b[4:], uint64(len(b)-frameHeadSize))
	binary.BigEndian.PutUint32(b, frameChecksum(at, b))
	return b
}

func appendField[T string | []byte](b []byte, field T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(field))), field...)
}

func frameChecksum(at header, frame []byte) uint32 {
	place := binary.BigEndian.AppendUint64(nil, at.generation)
	place = binary.BigEndian.AppendUint64(place, uint64(at.committed))
	return crc32.Update(crc32.Checksum(place, castagnoli), castagnoli, frame[4:])
}

// decodeFrame decodes the frame at the start of b, and returns its size. The values point into b.
func decodeFrame(at header, b []byte) (changes []change, size int64, ok bool) {
	if len(b) < frameHeadSize {
		return nil, 0, false
	}
	length := binary.BigEndian.Uint64(b[4:])
	if length > uint64(len(b)-frameHeadSize) {
		return nil, 0, false
	}
	frame := b[:frameHeadSize+length]
	if binary.BigEndian.Uint32(frame) != frameChecksum(at, frame) {
		return nil, 0, false
	}
	changes, ok = decodeChanges(frame[frameHeadSize:])
	return changes, int64(len(frame)), ok
}

// decodeChanges decodes the content of a frame, which has at least one change.
func decodeChanges(b []byte) (changes []change, ok bool) {
	for len(b) > 0 {
		kind := b[0]
		slot, n := binary.Uvarint(b[1:])
		if n <= 0 || kind != kindPut && kind != kindDelete {
			return nil, false
		}
		b = b[1+n:]
		var fields [3][]byte
		for i := range fields {
			length, n := binary.Uvarint(b)
			if n <= 0 || length > uint64(len(b)-n) {
				return nil, false
			}
			fields[i], b = b[n:][:length], b[n:][length:]
		}
		bucket := bucketID{string(fields[0]), slot}
		changes = append(changes, change{kind: kind, bucket: bucket, key: string(fields[1]), value: fields[2]})
	}
	return changes, len(changes) > 0
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s; restore the directory from a backup, or move it away to start without its keys and outbox",
		ErrDamaged, fmt.Sprintf(format, args...))
}
