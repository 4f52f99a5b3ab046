package filestore

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/fileframe"
)

// The buckets of the State; see spec files.md, "At the relay".
const (
	recordBucket = "files"
	folderBucket = "file-folder"
	folderKey    = "v1"
)

// A Source is the pseudonym of an uploader's address. Files of the zero Source count only against the total.
type Source [8]byte

type stage uint8

const (
	absent stage = iota // not stored
	uploading
	complete
	erased
)

// A record is what the relay knows of a file.
type record struct {
	stage   stage
	expires int64 // in Unix seconds
	size    int64
	folder  [8]byte
	source  Source
}

const recordVersion, recordSize = 1, 2 + 8 + 8 + 8 + 8

var errRecord = errors.New("the record of a file is damaged, or was written by a later release")

func (r record) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{recordVersion, byte(r.stage)}, uint64(r.expires))
	return slices.Concat(binary.BigEndian.AppendUint64(b, uint64(r.size)), r.folder[:], r.source[:])
}

func decodeRecord(b []byte) (record, error) {
	if len(b) != recordSize || b[0] != recordVersion {
		return record{}, errRecord
	}
	r := record{stage(b[1]), int64(binary.BigEndian.Uint64(b[2:])), int64(binary.BigEndian.Uint64(b[10:])), [8]byte(b[18:]), Source(b[26:])}
	if r.stage < uploading || r.stage > erased || uint64(r.expires|r.size) > fileframe.MaxSize {
		return record{}, errRecord
	}
	return r, nil
}

// is reports whether the file is in a stage, and has not expired.
func (r record) is(s stage) bool { return r.stage == s && time.Now().Unix() < r.expires }

// isGone reports whether the file should have no segments.
func (r record) isGone() bool { return !r.is(uploading) && !r.is(complete) }

// takenFor is the longest that the id of an erased file stays taken, so that its uploader cannot put it back.
const takenFor = 90 * 24 * time.Hour

// needsCleaning reports whether the file is gone and clean has work to do: its segments may still exist, or its
// record has expired or would stay longer than takenFor.
func (r record) needsCleaning() bool {
	return r.stage != absent && r.isGone() && !(r.is(erased) && r.size == 0 && r.expires <= time.Now().Add(takenFor).Unix())
}

// These bound the number of records. The first also stands for a file's directory and its last block.
const recordCost, erasedCost = 16 << 10, 1 << 10

// usage returns what the file counts against the quotas. Segments that are being deleted do not count.
func (r record) usage() Usage {
	switch r.stage {
	case absent:
		return Usage{}
	case erased:
		return Usage{Bytes: erasedCost}
	}
	return Usage{Files: 1, Bytes: recordCost + r.size}
}

func (r record) folderOf(id fileframe.ID) string {
	return hex.EncodeToString(r.folder[:]) + "/" + hex.EncodeToString(id[:])
}

// segmentAt returns the name of the segment that has the byte at an offset.
func (r record) segmentAt(id fileframe.ID, offset int64) string {
	return r.folderOf(id) + "/" + strconv.FormatInt(offset/fileframe.SegmentSize, 10)
}
