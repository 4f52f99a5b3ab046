package filestore

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
)

// The buckets of an InState, whose keys are the names of segments. Sizes are kept apart, so that a listing
// loads no contents. A size is stored before its content and deleted after it, so every content can be found.
const (
	contentBucket = "file-contents"
	sizeBucket    = "file-sizes" // version:1 size:4; the size is zero while the first content is being stored
	sizeVersion   = 1
)

const (
	// maxLoads limits the segments that are in memory for reads, each of which may ask for a single byte.
	maxLoads = 4

	// maxFill is the part of a State that is an inbox.Gauge beyond which files leave it to cards and bans.
	maxFill = 0.8
)

var errSize = errors.New("filestore: the size of a segment is damaged or was written by a newer version")

// An InState is a blob.Store in an inbox.State, for a relay whose store has no other place for files.
type InState struct {
	state   inbox.State
	durable bool
	loads   chan struct{}

	announcing sync.Mutex
}

// NewInState returns the store of the segments in a State.
func NewInState(state inbox.State, durable bool) *InState {
	return &InState{state: state, durable: durable, loads: make(chan struct{}, maxLoads)}
}

// Durable implements blob.Store.
func (s *InState) Durable() bool { return s.durable }

// Put implements blob.Store.
func (s *InState) Put(ctx context.Context, name string, data []byte) error {
	if gauge, ok := s.state.(inbox.Gauge); ok {
		if used, added := gauge.Fill(len(data)); used+added > maxFill {
			return blob.ErrFull
		}
	}
	err := s.announce(ctx, name)
	if err == nil {
		err = s.state.Put(ctx, contentBucket, name, data)
	}
	if err == nil {
		err = s.putSize(ctx, name, len(data))
	}
	if errors.Is(err, inbox.ErrStorageFull) {
		return fmt.Errorf("%w: %w", blob.ErrFull, err)
	}
	return err
}

// announce stores the size zero for a new segment. One that is being replaced keeps its size, and so stays readable.
func (s *InState) announce(ctx context.Context, name string) error {
	s.announcing.Lock()
	defer s.announcing.Unlock()
	_, exists, err := s.state.Get(ctx, sizeBucket, name)
	if exists || err != nil {
		return err
	}
	return s.putSize(ctx, name, 0)
}

func (s *InState) putSize(ctx context.Context, name string, size int) error {
	return s.state.Put(ctx, sizeBucket, name, binary.BigEndian.AppendUint32([]byte{sizeVersion}, uint32(size)))
}

func decodeSize(value []byte) (int64, error) {
	if len(value) != 5 || value[0] != sizeVersion {
		return 0, errSize
	}
	return int64(binary.BigEndian.Uint32(value[1:])), nil
}

// Get implements blob.Store.
func (s *InState) Get(ctx context.Context, name string, offset int64, buf []byte) error {
	select {
	case s.loads <- struct{}{}:
		defer func() { <-s.loads }()
	case <-ctx.Done():
		return ctx.Err()
	}
	data, err := s.load(ctx, name)
	if err != nil {
		return err
	}
	if offset+int64(len(buf)) > int64(len(data)) {
		return io.ErrUnexpectedEOF
	}
	copy(buf, data[offset:])
	return nil
}

// load returns a segment. One whose Put has not finished does not exist yet, so that a resumed upload stores it again.
func (s *InState) load(ctx context.Context, name string) ([]byte, error) {
	value, ok, err := s.state.Get(ctx, sizeBucket, name)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, blob.ErrNotFound
	}
	size, err := decodeSize(value)
	if err != nil {
		return nil, err
	}
	data, ok, err := s.state.Get(ctx, contentBucket, name)
	if err == nil && (!ok || size == 0) {
		return nil, blob.ErrNotFound
	}
	return data, err
}

// List implements blob.Store. A segment whose Put has not finished has the size zero, and so gets cleaned up.
func (s *InState) List(ctx context.Context, folder string) iter.Seq2[blob.Segment, error] {
	return s.list(ctx, folder+"/")
}

func (s *InState) list(ctx context.Context, prefix string) iter.Seq2[blob.Segment, error] {
	return func(yield func(blob.Segment, error) bool) {
		for item, err := range s.state.Range(ctx, sizeBucket, prefix) {
			if err == nil && !strings.HasPrefix(item.Key, prefix) {
				return
			}
			var size int64
			if err == nil {
				size, err = decodeSize(item.Value)
			}
			if !yield(blob.Segment{Name: item.Key, Size: size}, err) || err != nil {
				return
			}
		}
	}
}

// Delete implements blob.Store.
func (s *InState) Delete(ctx context.Context, names []string) error {
	for _, name := range names {
		for _, bucket := range []string{contentBucket, sizeBucket} {
			if err := s.state.Delete(ctx, bucket, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// MoveTo moves all segments to another store, and calls moving before each. It can be repeated after a failure.
func (s *InState) MoveTo(ctx context.Context, other blob.Store, moving func()) error {
	for segment, err := range s.list(ctx, "") {
		if err != nil {
			return err
		}
		moving()
		data, err := s.load(ctx, segment.Name)
		if err == nil {
			err = other.Put(ctx, segment.Name, data)
		}
		if err == nil || errors.Is(err, blob.ErrNotFound) {
			err = s.Delete(ctx, []string{segment.Name})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
