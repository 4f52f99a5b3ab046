package filesession

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

const (
	slowStore = 20 * time.Millisecond // a load that takes as long turns reading ahead on
	keepTime  = 10 * time.Second      // for a segment that has been loaded

	// The segments that are loaded beyond the one that is being read. The maximum also holds for all files of a session.
	minAhead = 2
	maxAhead = 48

	// Beyond its first few segments, a session is loaded at most this many bytes for each one that it has read.
	loadsPerRead = 16
)

// A readAhead loads the next segments of the files that a session reads from a slow store. A client's window is
// meant for its link, and is too small to cover a distant bucket as well. The memory is never waited for: without
// it, each READ goes to the store. It is safe for concurrent use.
type readAhead struct {
	server *host.Server
	conn   host.Conn

	mu       sync.Mutex
	isSlow   bool // the last load was
	depth    int64
	credit   int64 // the bytes that may be loaded
	held     int   // segments that have memory
	segments map[segmentKey]*loadedSegment
}

type segmentKey struct {
	file        fileframe.ID
	size, index int64
}

// A loadedSegment stays in the table for keepTime, also when its memory is freed, so that it is not loaded twice.
type loadedSegment struct {
	done chan struct{} // closed when the load has ended

	// These are guarded by readAhead.mu.
	data    []byte // nil before the load has succeeded, and once it is freed
	hold    budget.Hold
	unread  int
	awaited bool
}

func newReadAhead(server *host.Server, conn host.Conn) *readAhead {
	return &readAhead{
		server: server, conn: conn, depth: minAhead, credit: (1 + minAhead) * fileframe.SegmentSize,
		segments: make(map[segmentKey]*loadedSegment),
	}
}

// read is like filestore.Keeper.Read.
func (a *readAhead) read(ctx context.Context, file fileframe.ID, offset int64, buf []byte) error {
	found, err := a.readLoaded(ctx, file, offset, buf)
	if err == nil && !found {
		err = a.load(ctx, file, offset, buf)
	}
	if err != nil {
		return err
	}
	a.server.Files.Downloaded.Add(int64(len(buf)))
	a.mu.Lock()
	defer a.mu.Unlock()
	a.credit = min(a.credit+loadsPerRead*int64(len(buf)), maxAhead*fileframe.SegmentSize)
	return nil
}

// load reads from the store, and notes how long that takes.
func (a *readAhead) load(ctx context.Context, file fileframe.ID, offset int64, buf []byte) error {
	began := time.Now()
	err := a.server.Files.Load(ctx, file, offset, buf)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isSlow = err == nil && time.Since(began) >= slowStore
	return err
}

// readLoaded fills buf from a segment that is loaded ahead, and reports whether there was one.
func (a *readAhead) readLoaded(ctx context.Context, file fileframe.ID, offset int64, buf []byte) (bool, error) {
	a.mu.Lock()
	isOn := a.isSlow || a.held > 0
	a.mu.Unlock()
	if !isOn || offset == 0 { // many readers want only the name, which is at the start
		return false, nil
	}
	size, err := a.server.Files.Size(ctx, file) // which fails once the file is erased
	if err != nil || offset+int64(len(buf)) > size {
		return false, err
	}
	g := a.plan(segmentKey{file: file, size: size, index: offset / fileframe.SegmentSize})
	if g == nil {
		return false, nil
	}
	if err := chans.Await(ctx, g.done); err != nil {
		return false, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if g.data == nil {
		return false, nil
	}
	g.unread -= copy(buf, g.data[offset%fileframe.SegmentSize:])
	if g.unread <= 0 {
		a.free(g)
	}
	return true, nil
}

// plan starts to load a segment and those after it, as far as it may, and returns the first or nil. The depth
// rises only when the reader has caught up with the loads, so a slow reader takes little memory.
func (a *readAhead) plan(key segmentKey) *loadedSegment {
	a.mu.Lock()
	defer a.mu.Unlock()
	if g := a.segments[key]; g != nil && !g.awaited && g.data == nil && g.hold.Size() > 0 {
		a.depth = maxAhead
	}
	for next := key; a.isSlow && next.index <= key.index+a.depth && next.index*fileframe.SegmentSize < key.size; next.index++ {
		if a.segments[next] == nil && !a.start(next) {
			break
		}
	}
	g := a.segments[key]
	if g != nil {
		g.awaited = true // also if this call has started it, which says nothing of the reader's speed
	}
	return g
}

// start begins to load a segment, unless a limit forbids that. The caller holds the mutex.
func (a *readAhead) start(key segmentKey) bool {
	offset := key.index * fileframe.SegmentSize
	length := min(key.size-offset, fileframe.SegmentSize)
	if a.held >= maxAhead || a.credit < length || !a.server.Files.HasSpareMemory() {
		return false
	}
	hold, err := a.server.Files.ReadAhead.TryHold(a.conn.Source(), nil, int(length))
	if err != nil {
		return false
	}
	if !a.server.Tasks.Begin() {
		hold.Release()
		return false
	}
	g := &loadedSegment{done: make(chan struct{}), hold: hold, unread: int(length)}
	if offset == 0 {
		g.unread -= fileframe.SealedChunkSize // the reader has had the start
	}
	a.segments[key] = g
	a.held++
	a.credit -= length
	go func() {
		defer a.server.Tasks.End()
		a.fill(g, key.file, offset, make([]byte, length))
		a.expire(key, g)
	}()
	return true
}

// fill loads a segment. A failure is left to the READ that then goes to the store itself.
func (a *readAhead) fill(g *loadedSegment, file fileframe.ID, offset int64, data []byte) {
	defer close(g.done)
	ctx, cancel := context.WithTimeout(a.conn.Context(), storeTimeout)
	defer cancel()
	err := a.load(ctx, file, offset, data)
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil {
		a.free(g)
	} else {
		g.data = data
	}
}

// expire arranges for a segment to be forgotten after keepTime, or with the connection.
func (a *readAhead) expire(key segmentKey, g *loadedSegment) {
	ctx, cancel := context.WithTimeout(a.conn.Context(), keepTime)
	context.AfterFunc(ctx, func() {
		cancel()
		a.mu.Lock()
		defer a.mu.Unlock()
		if !g.awaited { // it was loaded in vain
			a.depth = minAhead
		}
		a.free(g)
		delete(a.segments, key)
	})
}

// free releases the memory of a segment, if it has any. The caller holds the mutex.
func (a *readAhead) free(g *loadedSegment) {
	if g.hold.Size() > 0 {
		a.held--
	}
	g.hold.Release()
	g.data = nil
}
