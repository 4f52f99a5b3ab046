package groupdriver

import (
	"errors"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// The most calls of Config.AcceptGroup that are open at a time, in all and for one inviter.
const (
	maxInvitations        = 256
	MaxInviterInvitations = 64
)

// The reasons for which an invitation is not put to the application.
var (
	ErrUnasked     = errors.New("client: received an invitation to a group that Config.AcceptGroup does not accept")
	errInvitations = errors.New("client: refused an invitation to a group, because too many calls of Config.AcceptGroup have not returned")
)

// A consent finds out whether the application wants to join a group. It is safe for concurrent use.
type consent struct {
	cfg      *Config
	links    Links
	accepted *Accepted

	mu      sync.Mutex
	granted map[Name]int             // see grant
	open    map[crypto.PublicKey]int // calls of AcceptGroup, by inviter
	total   int
}

// isPossible reports whether the application may accept an invitation.
func (c *consent) isPossible() bool {
	return c.cfg.Accepts != nil || c.links.HasRequests() || c.accepted.hasRequests()
}

// grant consents to joining a group that the application is using, until the result is called.
func (c *consent) grant(n Name) (end func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.granted[n]++
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.granted[n]--; c.granted[n] == 0 {
			delete(c.granted, n)
		}
	}
}

// decide returns the decision if it is known at once. Otherwise answer gets it. A refusal is reported through
// later.
func (c *consent) decide(n Name, inviter crypto.PublicKey, later func(func()), answer func(groups.Event)) (accept, isKnown bool) {
	c.mu.Lock()
	isGranted := c.granted[n] > 0
	c.mu.Unlock()
	why := ErrUnasked
	switch {
	case isGranted, c.links.HasRequest(n), c.accepted.includes(n), c.accepted.IsRequested(n):
		return true, true
	case c.cfg.Accepts == nil && c.cfg.Secondary: // it gets no letters, so this roster has outlasted the call that fetched it
		return false, true
	case c.cfg.Accepts == nil:
	case !c.reserve(inviter, 1):
		why = errInvitations
	default:
		go func() { // Close does not wait for it, so that it may call Close
			accept := c.ask(n, inviter)
			c.reserve(inviter, -1)
			answer(groups.Decided{Accept: accept})
		}()
		return false, false
	}
	later(func() { c.cfg.Drop(inviter, why) })
	return false, true
}

// ask puts an invitation to the application. Any device of a shared identity can open the owner's letters, which at a login
// arrive before the record of what the other devices have accepted.
func (c *consent) ask(n Name, inviter crypto.PublicKey) bool {
	if c.cfg.Shared {
		c.accepted.refresh(c.cfg.Life)
		if c.cfg.Life.Err() != nil {
			return false
		}
	}
	return c.accepted.includes(n) || c.cfg.Accepts(n, inviter)
}

// reserve adds to the number of open calls, unless that would exceed a limit.
func (c *consent) reserve(inviter crypto.PublicKey, n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.total+n > maxInvitations || c.open[inviter]+n > MaxInviterInvitations {
		return false
	}
	c.total += n
	if c.open[inviter] += n; c.open[inviter] == 0 {
		delete(c.open, inviter)
	}
	return true
}
