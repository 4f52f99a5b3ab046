package subscription

import "fmt"

// Limits for the backlog of a Feed (spec native.md, "Publication rate").
const (
	paceInterval = 64 // publications between two checks

	maxBacklog      = 256
	maxBacklogBytes = 2 << 20

	// minFastBuffer leaves room for a backlog, for what is in transit when that is reported, and for a burst.
	minFastBuffer = 4096
)

// A pace is what a Set has told the relay on the current connection. It is guarded by Set.mu.
type pace struct {
	fast     bool
	arrivals int // arrivals counts the arrivals since the last check.
}

// checkPace is called for each publication. It lets the relay exceed the publication rate while the
// application keeps up with all feeds. The caller holds mu.
func (s *Set) checkPace() {
	p := &s.pace
	if p.arrivals++; p.arrivals < paceInterval {
		return
	}
	p.arrivals = 0
	fast := true
	for _, feeds := range s.feeds {
		for _, f := range feeds {
			fast = fast && f.keepsUp(p.fast)
		}
	}
	if fast != p.fast {
		p.fast = fast
		_, _ = s.requests.Post(fmt.Appendf(nil, `{"t":"set_pace","fast":%t}`, fast), nil)
	}
}

// keepsUp reports whether the backlog is within its limits or, unless the pace is fast already, an eighth of them.
func (f *Feed) keepsUp(fast bool) bool {
	if f.spare || f.requested.Kind == Watch {
		return true
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	n, size := len(f.queue), f.bytes
	if !fast {
		n, size = 8*n, 8*size
	}
	return f.maxQueued >= minFastBuffer && n <= maxBacklog && size <= maxBacklogBytes
}
