package filesession

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/relay"
)

// While others wait for its memory, a segment must grow by minProgress in each progressInterval.
const (
	minProgress      = 16 << 10
	progressInterval = 5 * time.Second
	maxSilence       = time.Minute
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
	hold, err := s.holdMemory(g, r.Length)
	if err != nil {
		return err
	}
	defer hold.Release()
	buffer := make([]byte, 0, r.Length)
	g.mu.Lock()
	g.data = buffer
	g.mu.Unlock()
	s.answer(r.id, fileframe.Reply{})
	began := time.Now()
	if err := s.awaitData(g); err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.firstSlow, s.lastSlow = cmp.Or(s.firstSlow, time.Now()), time.Now()
		return err
	}
	data := g.received()
	if len(data) < r.Length {
		return errAbandoned
	}
	if time.Since(began) <= time.Duration(r.Length)*progressInterval/minProgress {
		s.mu.Lock()
		s.firstSlow, s.lastSlow = time.Time{}, time.Time{}
		s.mu.Unlock()
	}
	return s.call(func(ctx context.Context) error { return s.files.Write(ctx, r.file, r.Offset, data) })
}

// holdMemory reserves the memory for a segment. Waiting for it displaces slow segments, so slow sessions that
// waited would displace each other forever. For as long again as it has been slow, a session takes only what is free.
func (s *Session) holdMemory(g *segment, size int) (hold budget.Hold, err error) {
	s.mu.Lock()
	yields := time.Since(s.lastSlow) < s.lastSlow.Sub(s.firstSlow)
	s.mu.Unlock()
	if yields {
		if hold, err = s.files.Uploads.TryHold(s.conn.Source(), nil, size); err != nil {
			return hold, errBusy
		}
	} else if hold, err = s.files.Uploads.Hold(g.ctx, s.conn.Source(), nil, size); err != nil {
		return hold, errAbandoned
	}
	return hold, nil
}

// awaitData waits until a segment wants no more DATA, unless that comes too slowly.
func (s *Session) awaitData(g *segment) error {
	ticker := time.NewTicker(progressInterval)
	defer ticker.Stop()
	for before, grown := 0, time.Now(); ; {
		select {
		case <-g.ctx.Done():
			return nil
		case <-ticker.C:
		}
		size := len(g.received())
		if size > before {
			grown = time.Now()
		}
		if time.Since(grown) >= maxSilence || size-before < minProgress && s.files.Uploads.Wanted(s.conn.Source()) {
			return errSlow
		}
		before = size
	}
}
