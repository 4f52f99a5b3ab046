package filesession

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay"
)

// A segment that would take longer than quickTime to arrive is slow. It has its memory in a pool of its own, so
// that quick ones never wait for it.
const (
	quickTime   = 8 * time.Second
	judgeEvery  = 2 * time.Second
	underWay    = 16 << 10 // an allowance for the DATA that has partly arrived
	minProgress = 32 << 10 // in each minute
)

var (
	errAbandoned = &relay.Refusal{Code: relay.CodeMalformed, Reason: "the segment was abandoned, or got DATA too early or beyond its length"}
	errSlow      = &relay.Refusal{Code: relay.CodeOverloaded, Reason: "the segment has arrived too slowly"}
)

// A segment collects the DATA of a SEGMENT.
type segment struct {
	ctx  context.Context // done when no more DATA is wanted
	stop context.CancelFunc

	mu   sync.Mutex
	data []byte // its capacity is the announced length, or zero while there is no memory for it
}

func newSegment() *segment {
	ctx, stop := context.WithCancel(context.Background())
	return &segment{ctx: ctx, stop: stop}
}

func (g *segment) received() []byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.data
}

// receiveData handles a DATA frame. It ignores those that were under way when their SEGMENT was refused.
func (s *Session) receiveData(id [16]byte, data []byte) {
	s.mu.Lock()
	r := s.requests[id]
	s.mu.Unlock()
	if r == nil || r.segment == nil {
		return
	}
	g := r.segment
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(data) == 0 || len(data) > cap(g.data)-len(g.data) || g.ctx.Err() != nil {
		g.stop()
		return
	}
	g.data = append(g.data, data...)
	s.answer(id, fileframe.Reply{})
	if len(g.data) == cap(g.data) {
		g.stop()
	}
}

// store receives a segment and stores it.
func (s *Session) store(r *request) error {
	g := r.segment
	defer g.stop()
	defer context.AfterFunc(s.conn.Context(), g.stop)()
	if err := s.call(func(ctx context.Context) error { return s.files.Reserve(ctx, r.file, r.Offset+int64(r.Length)) }); err != nil {
		return err
	}
	slowAbove := s.slowAbove.Load()
	slow, pool := slowAbove > 0 && int64(r.Length) >= slowAbove, s.files.Uploads
	if slow {
		pool = s.files.SlowUploads
	}
	hold, err := s.hold(g.ctx, pool, r.Length)
	if err != nil {
		return errAbandoned
	}
	defer hold.Release()
	buffer := make([]byte, 0, r.Length)
	g.mu.Lock()
	g.data = buffer
	g.mu.Unlock()
	s.answer(r.id, fileframe.Reply{})
	if err := s.awaitData(g, &hold, slow); err != nil {
		return err
	}
	data := g.received()
	if len(data) < r.Length {
		return errAbandoned
	}
	return s.call(func(ctx context.Context) error { return s.files.Write(ctx, r.file, r.Offset, data) })
}

// awaitData waits until a segment wants no more DATA. If it turns out to be slow, it moves its hold to the pool for those.
func (s *Session) awaitData(g *segment, hold *budget.Hold, slow bool) error {
	ticker := time.NewTicker(judgeEvery)
	defer ticker.Stop()
	began := time.Now()
	for checked, sizeThen := began, 0; ; {
		select {
		case <-g.ctx.Done():
			if slow && time.Since(began) <= quickTime {
				s.slowAbove.Store(0)
			}
			return nil
		case <-ticker.C:
		}
		size := len(g.received())
		if inQuickTime := int64(size+underWay) * int64(quickTime) / int64(time.Since(began)); !slow && inQuickTime < int64(hold.Size()) {
			s.slowAbove.Store(inQuickTime + 1)
			moved, err := s.files.SlowUploads.TryHold(s.conn.Source(), nil, hold.Size())
			if err != nil {
				return errSlow // when it is repeated, it waits for its turn there
			}
			hold.Release()
			*hold, slow = moved, true
		}
		if size >= sizeThen+minProgress {
			checked, sizeThen = time.Now(), size
		} else if time.Since(checked) >= time.Minute {
			return errSlow
		}
	}
}
