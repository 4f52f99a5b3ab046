package client

import (
	"context"
	"errors"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// The most calls of Config.AcceptGroup that are open at a time, in all and for one inviter.
const (
	maxInvitations        = 256
	maxInviterInvitations = 64
)

var (
	errGroupUnasked = errors.New("client: received an invitation to a group that Config.AcceptGroup does not accept")
	errInvitations  = errors.New("client: refused an invitation to a group, because too many calls of Config.AcceptGroup have not returned")
)

// An Invitation offers membership of a group. All its fields have been verified.
type Invitation struct {
	Owner crypto.PublicKey
	ID    crypto.GroupID

	// From is the owner or an admin: the one who added the Client, or if its letter was lost, the one who
	// last changed the members.
	From crypto.PublicKey
}

// A groupConsent finds out whether the application wants to join a group. It is safe for concurrent use.
type groupConsent struct {
	life  context.Context
	cfg   *Config
	count *counters
	joins *joiner

	mu      sync.Mutex
	granted map[groupName]int        // see grant
	open    map[crypto.PublicKey]int // calls of AcceptGroup, by inviter
	total   int
}

// isPossible reports whether the application may accept an invitation.
func (c *groupConsent) isPossible() bool {
	return c.cfg.Groups != nil || c.cfg.AcceptGroup != nil || c.joins.hasAny.Load()
}

// grant consents to joining a group that the application is using, until the result is called.
func (c *groupConsent) grant(n groupName) (end func()) {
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
func (c *groupConsent) decide(i Invitation, later func(func()), answer func(groups.Event)) (accept, isKnown bool) {
	c.mu.Lock()
	isGranted := c.granted[groupName{i.Owner, i.ID}] > 0
	c.mu.Unlock()
	why := errGroupUnasked
	switch {
	case isGranted || c.joins.wants(groupName{i.Owner, i.ID}) || c.cfg.Groups != nil && c.cfg.Groups(i.Owner, i.ID):
		return true, true
	case c.cfg.AcceptGroup == nil && c.cfg.Secondary: // it gets no letters, so this roster has outlasted the call that fetched it
		return false, true
	case c.cfg.AcceptGroup == nil:
	case !c.reserve(i.From, 1):
		why = errInvitations
	default:
		go func() { // Close does not wait for it, so that it may call Close
			accept := c.cfg.AcceptGroup(c.life, i)
			c.reserve(i.From, -1)
			answer(groups.Decided{Accept: accept})
		}()
		return false, false
	}
	later(func() { c.count.drop(i.From, why) })
	return false, true
}

// reserve adds to the number of open calls, unless that would exceed a limit.
func (c *groupConsent) reserve(inviter crypto.PublicKey, n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.total+n > maxInvitations || c.open[inviter]+n > maxInviterInvitations {
		return false
	}
	c.total += n
	if c.open[inviter] += n; c.open[inviter] == 0 {
		delete(c.open, inviter)
	}
	return true
}
