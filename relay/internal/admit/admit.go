// Package admit decides which connections a relay accepts ([Controller]), how fast it reads from
// them ([Rates]), and when it is overloaded ([LoadMonitor], [StallWatch]).
//
// Each type has at most one lock, and calls nothing outside the package while it holds it.
package admit

import (
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/relay/msg"
)

// A Rejection is the reason for not accepting a connection.
type Rejection struct {
	Refusal msg.Refusal
	Limit   string // the name of the limit that was reached, if any
	Global  bool   // the limit applies to all dialects together
}

func overloaded(limit, reason string) *Rejection {
	return &Rejection{Refusal: msg.Refusal{Code: msg.CodeOverloaded, Reason: reason, RetryAfter: time.Second}, Limit: limit}
}

// Blocked returns the refusal for a blocked source.
func Blocked() *msg.Refusal { return &msg.Refusal{Code: msg.CodeDenied, Reason: "blocked"} }

// A Controller applies the rules for new connections that are common to all dialects. It is safe
// for concurrent use.
type Controller struct {
	maxUnready int
	bans       atomic.Pointer[Bans]

	mu      sync.Mutex
	unready int
	blocked map[netip.Prefix]time.Time // until when
	gates   map[string]*Gate
}

// NewController returns a Controller that allows maxUnready connections that have not logged in.
func NewController(maxUnready int) *Controller {
	c := &Controller{maxUnready: maxUnready, blocked: make(map[netip.Prefix]time.Time), gates: make(map[string]*Gate)}
	c.SetBans(new(Bans))
	return c
}

// Bans returns the bans that Check applies.
func (c *Controller) Bans() *Bans { return c.bans.Load() }

// SetBans replaces them.
func (c *Controller) SetBans(bans *Bans) { c.bans.Store(bans) }

// Gate returns the gate with the given name. The limits of the first call apply.
func (c *Controller) Gate(name string, perSource int, perSecond float64) *Gate {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.gates[name] == nil {
		c.gates[name] = newGate(perSource, perSecond)
	}
	return c.gates[name]
}

// Check returns the reason for rejecting a connection from source, or nil.
func (c *Controller) Check(source netip.Prefix, now time.Time) *Rejection {
	bans := c.Bans()
	if err := bans.Err(); err != nil {
		return &Rejection{Refusal: *Unreadable(err)}
	}
	if bans.HasSource(source) {
		return &Rejection{Refusal: *Banned()}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for prefix, until := range c.blocked {
		if now.Before(until) && prefix.Overlaps(source) {
			return &Rejection{Refusal: *Blocked()}
		}
	}
	if c.unready < c.maxUnready {
		return nil
	}
	r := overloaded("Unready", "too many connections that have not logged in")
	r.Global = true
	return r
}

// AddUnready changes the number of connections that have not logged in.
func (c *Controller) AddUnready(delta int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unready += delta
}

// Block rejects connections from a prefix for the duration d. If d is not positive, it lifts the
// block.
func (c *Controller) Block(prefix netip.Prefix, d time.Duration) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocked[prefix] = now.Add(d)
	maps.DeleteFunc(c.blocked, func(_ netip.Prefix, until time.Time) bool { return !now.Before(until) })
}
