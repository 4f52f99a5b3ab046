//go:build long || medium

package years

import (
	"context"
	"errors"
	"slices"
	"time"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

// These are the lifetimes of docs/reference/limits.md. They are deliberately not taken from the code.
const (
	cardLifetime    = 44 * day // after the last login, at least
	pushLifetime    = 89 * day
	requestLifetime = 7 * day
)

// lifetimes are those that an operator chooses.
type lifetimes struct{ letter, post, file time.Duration }

var (
	defaultLifetimes = lifetimes{letter: 100 * year, post: 100 * year, file: 100 * year}
	briefLifetimes   = lifetimes{letter: 7 * day, post: 90 * day, file: 90 * day}
)

// idle returns how long a roster or a record lasts after its last use.
func (l lifetimes) idle() time.Duration { return max(372*day, l.post) }

// within reports whether a lifetime lasts at least until the current step has ended.
func within(since time.Time, lifetime time.Duration) bool {
	return time.Since(since) < lifetime-time.Hour
}

type outcome int

const (
	unknown   outcome = iota // also of what a restore has undone
	confirmed                // it must be there for its lifetime
	failed                   // it must never be seen
)

func outcomeOf(err error) outcome {
	switch {
	case err == nil:
		return confirmed
	case errors.Is(err, context.DeadlineExceeded):
		return unknown
	}
	return failed
}

// A message is a letter or a post.
type message struct {
	text    string
	from    *person
	at      *host
	sent    time.Time
	outcome outcome

	to       *person // of a letter
	id       [16]byte
	sealedTo *device // if not nil, only this device may have the letter's key
	received time.Time
	deadline time.Time // may be zero

	group   *group // of a post
	roster  int    // the latest that its author or the relay knew
	moves   int    // of the group before it
	hasFile bool
}

func (m *message) isPromised(lifetime time.Duration) bool {
	return m.outcome == confirmed && within(m.sent, lifetime) && !m.isLate()
}

func (m *message) isLate() bool {
	return !m.deadline.IsZero() && !within(m.sent, m.deadline.Sub(m.sent))
}

// mayBeReadBy reports whether p has been a member at any time since a post was written. A removal counts once the author or
// the relay knows of it (spec groups.md, "Limits of the rules").
func (m *message) mayBeReadBy(p *person) bool {
	return slices.ContainsFunc(m.group.rosters[m.roster:], func(r roster) bool { return r.has(p) })
}

// mayBeStored reports whether the author of a post has been a writer at any time since it was written.
func (m *message) mayBeStored() bool {
	return slices.ContainsFunc(m.group.rosters[m.roster:], func(r roster) bool { return r.isWriter(m.from) })
}

// A roster is the result of a confirmed change.
type roster struct {
	members []*person // the owner first
	admin   *person   // may be nil
	at      *host
	moves   int // so far

	hasReaders bool // only the owner and the admin write

	// unsealed are the members whose lasting card the relay lacked. They may need another member to be online (spec groups.md,
	// rule 5).
	unsealed []*person
}

func (r roster) has(p *person) bool { return slices.Contains(r.members, p) }

func (r roster) isWriter(p *person) bool {
	return r.has(p) && (!r.hasReaders || p == r.members[0] || p == r.admin)
}

// memory is what a relay must know, beside messages. A restore sets it back to that of the backup.
type memory struct {
	group    *group
	roster   int // an index of group.rosters; the one that has moved the group, if it is elsewhere
	used     time.Time
	accounts [headcount]account
}

type account struct {
	hasLastingCard bool
	isGuest        bool
	lastLogin      time.Time
	cardOf         *device // which has the keys of the card, unless they are derived from the identity
	setting        int     // the value of a record, which only grows
}

// knownRoster returns the latest roster of g that the relay must have, or -1.
func (h *host) knownRoster(g *group) int {
	if h.group != g || !within(h.used, h.world.lifetimes.idle()) {
		return -1
	}
	return h.roster
}

// mustWorkFor reports whether every call of a member's device must succeed. After a restore, or once the roster has expired,
// that takes a device which can repair the relay.
func (g *group) mustWorkFor(d *device) bool {
	v := d.viewOf(g)
	canRepair := v.roster == g.latest() && v.withoutBlock == nil
	return g.current().has(d.person) && (canRepair || g.current().at.knownRoster(g) == g.latest())
}
