//go:build long || medium

package groups

import "slices"

// An exception allows some breaches of some rules.
type exception struct {
	name    string
	rules   []rule
	applies func(*world, breach) bool
}

// exceptions lists everything that the specification allows in spite of the rules. An entry should allow no more than
// its sentence in the specification.
var exceptions = []exception{
	{
		"a message to the group's room whose sender has been removed since",
		[]rule{heardOrGap}, func(w *world, b breach) bool {
			return b.call.place == groupRoomName && w.sometime(period{b.call.began, never}, b.call.run.person.isOut)
		},
	},
	{
		"the relay's gap follows newer messages that were already in its outbox",
		[]rule{heardOrGap}, func(_ *world, b breach) bool {
			return slices.ContainsFunc(b.listener.heard, func(h hearing) bool { return h.gap && h.at > b.call.began }) ||
				b.listener.ended != never
		},
	},
	{
		"a live publication supersedes a retained value that has not been replayed yet",
		[]rule{endsLatest}, func(w *world, b breach) bool {
			return slices.ContainsFunc(w.callsOf(publishes), func(c *call) bool {
				return c.place == b.call.place && !c.retains && !c.hasFailed() && c.ended > max(b.call.began, b.listener.began)
			})
		},
	},
	{
		"a device without a store has left, and has ended before anybody knew",
		[]rule{leavingWorks}, func(w *world, b breach) bool {
			return slices.ContainsFunc(w.callsOf(leaves), func(c *call) bool {
				isListedSince := !w.sometime(period{c.began, never}, b.person.isOut)
				return c.person == b.person && c.run.store == nil && c.run.hasEnded() && isListedSince
			})
		},
	},
	{
		"a member is added again before its leaving has taken effect",
		[]rule{staysIn}, func(w *world, b breach) bool {
			return slices.ContainsFunc(w.callsOf(leaves), func(c *call) bool {
				isListedSince := !w.sometime(period{c.began, b.era.began}, b.person.isOut)
				return c.person == b.person && c.began < b.era.began && isListedSince
			})
		},
	},
	{
		"a request is granted before a later leaving has reached the link's maker",
		[]rule{staysOut, leavingWorks}, func(w *world, b breach) bool {
			return w.isAdmittedInSpiteOf(b, func(_, leave *call, admission *era) bool {
				return !slices.ContainsFunc(w.arrivals, func(a arrival) bool {
					return a.from == b.person.key && a.to == admission.Signer && a.at > leave.began && a.at < admission.began
				})
			})
		},
	},
	{
		"a key leaves and asks to return, and a device that has missed both leaves the same membership again",
		[]rule{staysOut, leavingWorks}, func(w *world, b breach) bool {
			return w.isAdmittedInSpiteOf(b, func(request, leave *call, _ *era) bool {
				return slices.ContainsFunc(w.exits(b.person, period{0, request.began}), func(first *call) bool {
					return first.verb == leaves && first.run.device != leave.run.device && first.epoch >= leave.epoch
				})
			})
		},
	},
}

// isAdmittedInSpiteOf reports whether an earlier request to join explains a person's membership, although the person
// has left since. Every exit since the request must be a departure for which isExcused returns true.
func (w *world) isAdmittedInSpiteOf(b breach, isExcused func(request, leave *call, admission *era) bool) bool {
	admission, until := b.era, never
	if admission != nil {
		until = admission.began
	} else {
		admission = w.lastAdmission(b.person)
	}
	return slices.ContainsFunc(w.callsOf(asks), func(request *call) bool {
		if request.person != b.person || request.hasFailed() || request.link.Maker != admission.Signer {
			return false
		}
		exits := w.exits(b.person, period{request.ended, until})
		return request.began < admission.began && len(exits) > 0 && !slices.ContainsFunc(exits, func(c *call) bool {
			return c.verb != leaves || c.began > admission.began || !isExcused(request, c, admission)
		})
	})
}

// lastAdmission returns the roster in which a member's present membership began.
func (w *world) lastAdmission(p *person) *era {
	present, _ := w.lastEra().Member(p.key)
	return w.rosters[slices.IndexFunc(w.rosters, func(e *era) bool { return slices.Contains(e.Members, present) })]
}
