//go:build long || medium

package groups

import "slices"

// An exception allows some breaches of a rule.
type exception struct {
	name    string
	rule    rule
	applies func(*world, breach) bool
}

// exceptions lists all that the specification allows in spite of the rules. An entry should be no wider than the sentence there.
var exceptions = []exception{
	{
		"a message to the group's room whose sender has been removed since",
		heardOrGap, func(w *world, b breach) bool {
			return b.call.place == groupRoomName && w.sometime(period{b.call.began, never}, b.call.run.person.isOut)
		},
	},
	{
		"the relay's gap follows newer messages that were already in its outbox",
		heardOrGap, func(_ *world, b breach) bool {
			return slices.ContainsFunc(b.listener.heard, func(h hearing) bool { return h.gap && h.at > b.call.began }) ||
				b.listener.ended != never
		},
	},
	{
		"a live publication supersedes a retained value that has not been replayed yet",
		endsLatest, func(w *world, b breach) bool {
			return slices.ContainsFunc(w.callsOf(publishes), func(c *call) bool {
				return c.place == b.call.place && !c.retains && !c.hasFailed() && c.ended > max(b.call.began, b.listener.began)
			})
		},
	},
	{
		"a device without a store has left, and has ended before anybody knew",
		leavingWorks, func(w *world, b breach) bool {
			return slices.ContainsFunc(w.callsOf(leaves), func(c *call) bool {
				isListedSince := !w.sometime(period{c.began, never}, b.person.isOut)
				return c.person == b.person && c.run.store == nil && c.run.hasEnded() && isListedSince
			})
		},
	},
	{
		"a member is added again before its leaving has taken effect",
		staysIn, func(w *world, b breach) bool {
			return slices.ContainsFunc(w.callsOf(leaves), func(c *call) bool {
				isListedSince := !w.sometime(period{c.began, b.era.began}, b.person.isOut)
				return c.person == b.person && c.began < b.era.began && isListedSince
			})
		},
	},
}
