//go:build long || medium

package groups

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
}
