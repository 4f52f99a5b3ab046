package relay

import (
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/relay/internal/admit"
)

// A Tier is the load level of the process, derived every second from memory use and timer
// latency.
type Tier int32

// Load tiers. Degraded is only reported. While the server is Overloaded, claims for
// addresses are refused.
const (
	Normal     = Tier(admit.Normal)
	Degraded   = Tier(admit.Degraded)
	Overloaded = Tier(admit.Overloaded)
)

// String returns "normal", "degraded" or "overloaded".
func (t Tier) String() string { return [...]string{"normal", "degraded", "overloaded"}[t] }

// Load returns the current tier.
func (s *Server) Load() Tier { return Tier(s.load.Tier()) }

// loadInterval is the time between two calls of checkLoad.
const loadInterval = time.Second

// checkLoad updates the tier, and closes connections that stall while memory is short.
func (s *Server) checkLoad(late time.Duration) {
	s.load.Sample(late)
	for _, p := range s.stalls.Check(s.transit, s.memoryUsage) {
		s.limited("", "TransitBytes")
		p.End(&Refusal{Code: CodeOverloaded, Reason: "too slow while the relay is short of memory"})
	}
}

// memoryUsage yields each connection with its part of Limits.TransitBytes.
func (s *Server) memoryUsage(yield func(*Port, admit.Usage) bool) {
	for _, p := range s.conns.list() {
		incoming, queue := p.reader.budget, p.queue.Status()
		u := admit.Usage{
			Source: p.source, Waited: incoming.Waited(), Overdrawn: incoming.Overdrawn(),
			Queued: int64(max(queue.HeldBytes-queue.PageBytes-budget.Exempt, 0)),
			Pages:  int64(queue.PageBytes), PagesWanted: queue.PageBytes > 0 && s.pagesWanted(p.source),
		}
		if !p.reader.paused.Load() {
			u.Incoming = incoming.Held()
		}
		if u.Read, u.Written = p.Progress(); !yield(p, u) {
			return
		}
	}
}

func (s *Server) pagesWanted(source netip.Prefix) bool {
	return s.host.Pages.Wanted(source) || s.host.Files != nil && s.host.Files.Downloads.Wanted(source)
}

func (s *Server) tierChanged(from, to admit.Tier, memory float64, delay time.Duration) {
	s.log.Warn("the load tier has changed", "was", Tier(from).String(), "is", Tier(to).String(),
		"memory_percent", int(100*memory), "timers_late", delay)
	s.trace(func(t *Trace) {
		if t.Load != nil {
			t.Load(Tier(to))
		}
	})
}
