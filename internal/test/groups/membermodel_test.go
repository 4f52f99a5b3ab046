//go:build long || medium

package groups

import (
	"errors"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/relay/client"
)

const (
	staysOut     rule = "whoever is out stays out, unless it is added or asks again"
	staysIn      rule = "a member stays in, unless it is removed or leaves"
	leavingWorks rule = "whoever leaves is removed"
)

// memberBreaches judges the rosters that the relay has stored, and the calls that change them. It requires mu.
func (w *world) memberBreaches() (all []breach) {
	for i, e := range w.rosters[1:] {
		for _, p := range w.people[1:] {
			was, is := w.rosters[i].Has(p.key), e.Has(p.key)
			b := breach{era: e, person: p, text: fmt.Sprintf("%s at #%d", p.name, e.began)}
			if !was && is && !w.mayEnter(p, e.began) {
				b.rule = staysOut
			} else if was && !is && !w.mayExit(p, e.began) {
				b.rule = staysIn
			} else {
				continue
			}
			all = append(all, b)
		}
	}
	for _, p := range w.people[1:] {
		if w.lastEra().Has(p.key) && !w.mayEnter(p, never) {
			all = append(all, breach{rule: leavingWorks, person: p, text: p.name})
		}
	}
	for _, c := range w.callsOf(adds, removes, promotes, leaves, waits) {
		if c.ended != never && !w.isTrue(c) {
			all = append(all, breach{rule: trueResult, call: c, text: fmt.Sprintf("%v: %v", c, c.err)})
		}
	}
	return all
}

// sometime reports whether a condition holds for any roster of a period.
func (w *world) sometime(during period, condition func(*era) bool) bool {
	return slices.ContainsFunc(w.rosters, func(e *era) bool { return e.overlaps(during) && condition(e) })
}

func (p *person) isIn(e *era) bool  { return e.Has(p.key) }
func (p *person) isOut(e *era) bool { return !e.Has(p.key) }

// isTrue reports whether the result of a call agrees with some roster. mayEnter and mayExit check that a failed call
// has had no effect.
func (w *world) isTrue(c *call) bool {
	caller := c.run.person
	switch {
	case errors.Is(c.err, client.ErrRemoved):
		return w.mayHaveBeenOut(caller, c.ended)
	case c.err != nil:
		return true
	case c.verb == adds:
		return w.sometime(c.period, c.person.isIn)
	case c.verb == removes:
		return w.sometime(c.period, c.person.isOut)
	case c.verb == promotes:
		return w.sometime(c.period, func(e *era) bool {
			isMissing := func(p *person) bool { return !e.IsAdmin(p.key) }
			return len(e.Admins.Keys) == len(c.admins) && !slices.ContainsFunc(c.admins, isMissing)
		})
	case c.verb == waits && c.after != nil:
		return w.sometime(period{c.after.began, c.ended}, caller.isIn)
	}
	return true
}

// mayHaveBeenOut reports whether a person has been removed, or has tried to leave, before a moment.
func (w *world) mayHaveBeenOut(p *person, at moment) bool {
	return w.sometime(period{0, at}, p.isOut) || slices.ContainsFunc(w.callsOf(leaves), func(c *call) bool {
		return c.person == p && c.began < at
	})
}

// mayEnter reports whether any call can explain that a person is added at the given moment.
func (w *world) mayEnter(p *person, at moment) bool {
	return slices.ContainsFunc(w.callsOf(adds, asks), func(c *call) bool {
		switch {
		case c.person != p || c.began > at || c.hasFailed():
			return false
		case c.verb == asks && w.hasEnded(c.link, c.began):
			return false
		}
		return c.isUnknown() || len(w.exits(p, period{c.ended, at})) == 0
	})
}

// exits returns the calls within a period that have ended a membership.
func (w *world) exits(p *person, within period) []*call {
	return slices.DeleteFunc(w.callsOf(removes, leaves), func(c *call) bool {
		if c.person != p || !c.succeeded() || c.began < within.began || c.ended > within.ended {
			return true
		}
		if c.verb == removes {
			return !w.sometime(c.period, p.isIn)
		}
		// A device that has not heard of a return leaves only the earlier membership.
		return w.sometime(c.period, func(e *era) bool {
			m, isListed := e.Member(p.key)
			return !isListed || m.Since > c.epoch
		})
	})
}

// hasEnded reports whether a link was revoked before a moment.
func (w *world) hasEnded(l *link, at moment) bool {
	return slices.ContainsFunc(w.callsOf(revokes), func(c *call) bool { return c.link == l && c.succeeded() && c.ended < at })
}

// mayExit reports whether any call can explain that a person is removed at the given moment.
func (w *world) mayExit(p *person, at moment) bool {
	return slices.ContainsFunc(w.callsOf(removes, leaves), func(c *call) bool {
		if c.person != p || c.began > at || c.hasFailed() {
			return false
		}
		return c.isUnknown() || !slices.ContainsFunc(w.callsOf(adds), func(add *call) bool {
			return add.person == p && add.succeeded() && c.ended < add.began && add.ended < at
		})
	})
}

// isMember reports whether a person is in the group at the end, and has accepted the membership.
func (w *world) isMember(p *person) bool {
	if p.hesitation != forEver {
		return p.isIn(w.lastEra())
	}
	return slices.ContainsFunc(w.callsOf(waits), func(c *call) bool {
		return c.person == p && c.succeeded() && c.after != nil && w.isInSince(p, c.after)
	})
}

// isInSince reports whether a person has joined by a request, and been a member ever since.
func (w *world) isInSince(p *person, request *call) bool {
	hasLeft := slices.ContainsFunc(w.callsOf(leaves), func(c *call) bool { return c.person == p && c.ended > request.began })
	isIn := false
	for _, e := range w.rosters {
		if e.ended > request.began && isIn && p.isOut(e) {
			return false
		}
		isIn = isIn || e.ended > request.began && p.isIn(e)
	}
	return isIn && !hasLeft
}
