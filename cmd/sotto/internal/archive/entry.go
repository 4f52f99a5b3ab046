// Package archive reads files and folders as a sequence of entries, and stores such a sequence from an
// untrusted sender. What an unfinished transfer has stored can be used by a later one.
package archive

import (
	"bytes"
	"errors"
	"io/fs"
	"iter"
	"strings"
	"time"
)

const (
	// BlockSize is the unit in which files are read, written and resumed.
	BlockSize = 128 << 10

	// PageSize is the unit of holes, and the room on a disk that each entry is assumed to take.
	PageSize = 4096

	// MaxPath bounds the path of an entry and the target of a link, and so the depth of folders.
	MaxPath = 4096
)

// ErrInvalid is wrapped by the errors for entries that are refused.
var ErrInvalid = errors.New("invalid archive")

// A Type is the kind of an entry. Its values are those of tar.
type Type byte

// The types of entries.
const (
	File   Type = '0'
	Link   Type = '2'
	Folder Type = '5'
)

// An Entry describes a file, a folder or a symbolic link.
type Entry struct {
	Path    string // with slashes; its first part is the name of what is sent
	Type    Type
	Perm    fs.FileMode
	ModTime time.Time // zero for the time of writing
	Size    int64     // of a file; -1 for a stream
	Sparse  bool      // the file may have holes, and its pages of zeros take no room
	Target  string    // of a link, with slashes
}

// A Sink takes entries depth first, and those of each folder in the order of their names.
type Sink interface {
	// Add adds an entry. For a file, calls of Write and Hole follow, and then one of EndFile.
	Add(*Entry) error

	// Write adds the next block, which only the last time is shorter than BlockSize. The parts of a
	// stream can have any size.
	Write(block []byte) error

	// Hole adds zeros to a sparse file, up to the end of a block or of the file.
	Hole(size int64) error

	// EndFile ends the file. If it is not whole, it is to be dropped.
	EndFile(whole bool) error
}

// IsName reports whether name can be an entry of a directory on Unix.
func IsName(name string) bool {
	return name != "" && name != "." && name != ".." && !strings.ContainsAny(name, "/\x00")
}

var zeros [BlockSize]byte

// dataPages yields the offset and the bytes of each run of pages that are not all zeros.
func dataPages(block []byte) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		start := 0
		for at := 0; at < len(block); at += PageSize {
			if page := block[at:min(at+PageSize, len(block))]; bytes.Equal(page, zeros[:len(page)]) {
				if start < at && !yield(start, block[start:at]) {
					return
				}
				start = at + PageSize
			}
		}
		if start < len(block) {
			yield(start, block[start:])
		}
	}
}

// DataSize returns the room that a block of a sparse file takes.
func DataSize(block []byte) (size int64) {
	for _, pages := range dataPages(block) {
		size += int64(len(pages))
	}
	return size
}
