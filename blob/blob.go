// Package blob defines where a relay keeps the contents of stored files (docs/spec/files.md), and
// implements that in memory and in a directory. Package blob/s3 uses a bucket, and blob/blobtest has the
// conformance suite.
//
// A Store holds segments of up to about 1 MiB under names. It knows nothing of files, expiry or quotas,
// which the relay records in its inbox.State.
package blob

import (
	"context"
	"errors"
	"iter"
	"time"
)

var (
	// ErrNotFound is wrapped in the error of Get for a segment that does not exist.
	ErrNotFound = errors.New("blob: no such segment")

	// ErrFull is wrapped in the error of Put if the store has no room.
	ErrFull = errors.New("blob: the store is full")
)

// A Store is safe for concurrent use. Its methods return soon after their context is done, with an error that wraps
// the context's unless they have finished their work. A call sees the effects of all calls that have returned.
//
// A name consists of two or more elements of the characters 0-9 and a-z, separated by slashes. No name is
// the folder of another.
type Store interface {
	// Put stores data, which is not empty, and replaces any segment of that name. Readers see all of it
	// or nothing. Put may retain data, which the caller must not change afterwards.
	Put(ctx context.Context, name string, data []byte) error

	// Get fills buf, which is not empty, with the bytes of a segment from offset on. If the segment
	// ends earlier, and only then, the error wraps io.ErrUnexpectedEOF.
	Get(ctx context.Context, name string, offset int64, buf []byte) error

	// List yields the segments whose names begin with folder and a slash, each once and in any order. Those that
	// are put or deleted meanwhile may or may not be seen. The body of the loop may call any method.
	// An error ends the loop.
	List(ctx context.Context, folder string) iter.Seq2[Segment, error]

	// Delete removes from 1 to 1,000 segments, and frees their space. A missing one is not an error.
	Delete(ctx context.Context, names []string) error

	// Durable reports whether a segment survives a crash once Put has returned nil.
	Durable() bool
}

// A Segment is an entry of a listing.
type Segment struct {
	Name string
	Size int64

	// Stored is the time at which the segment was put. It is optional: a relay needs it only to extend the lifetimes
	// of files that release 0536fc56 stored.
	Stored time.Time
}

// A Gauge is a Store that knows how much more it can hold. A relay refuses a file that would not fit, and by default
// lets files take half of the space that is free or theirs. The relay also assumes that it is the only user of a
// Gauge, and deletes the segments of which it has no record. A Store must therefore not be a Gauge if another relay
// with a copy of the State may use it too.
type Gauge interface {
	// Free returns a number of bytes, and false if that is unknown. It must be quick.
	Free() (bytes int64, known bool)
}
