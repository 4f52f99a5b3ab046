//go:build long || medium

package groups

import (
	"errors"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/relay/client"
)

const (
	readsAll     rule = "every member reads each confirmed post"
	readsOnce    rule = "a device reads each post once, and no gap"
	oneOrder     rule = "all read the posts in one order, which keeps that of each writer"
	readsNoLater rule = "whoever is out reads nothing later"
	stillWorks   rule = "every member can post once the faults are over"
)

// postBreaches judges the posts and what each device has read. It requires mu.
func (w *world) postBreaches() (all []breach) {
	add := func(broken rule, c *call, format string, args ...any) {
		all = append(all, breach{rule: broken, call: c, text: fmt.Sprintf(format, args...)})
	}
	byText := w.byText(posts)
	longest := slices.MaxFunc(w.devices, func(a, b *device) int { return len(a.read) - len(b.read) })
	for _, d := range w.devices {
		seen := make(map[*call]bool)
		isInOrder := true
		for i, r := range d.read {
			c := byText[r.text]
			if r.gap || seen[c] {
				add(readsOnce, c, "%s at #%d: %+v", d.name, r.at, r)
				isInOrder = false // so that the later entries, which are now shifted, are not reported too
				continue
			}
			seen[c] = true
			if isInOrder && (r.text != longest.read[i].text || c.after != nil && c.after.succeeded() && !seen[c.after]) {
				add(oneOrder, c, "%s reads %s, and %s reads %s", d.name, r.text, longest.name, longest.read[i].text)
				isInOrder = false
			}
			if c.hasFailed() && d == longest {
				add(trueResult, c, "%v is in the log in spite of: %v", c, c.err)
			}
			if !w.sometime(period{c.began, r.at}, d.person.isIn) {
				add(readsNoLater, c, "%s reads %s", d.name, r.text)
			}
		}
		if !w.isMember(d.person) {
			continue
		}
		for _, c := range w.callsOf(posts) {
			if c.succeeded() && !seen[c] {
				add(readsAll, c, "%s lacks %s", d.name, c.text)
			}
		}
	}
	for _, c := range w.callsOf(posts) {
		author := c.run.person
		switch {
		case c.succeeded() && !w.sometime(c.period, author.isIn):
			add(trueResult, c, "%v succeeds although its author is out", c)
		case errors.Is(c.err, client.ErrRemoved) && !w.mayHaveBeenOut(author, c.ended):
			add(trueResult, c, "%v: %v", c, c.err)
		case c.err != nil && w.calm != 0 && c.began > w.calm && w.isMember(author):
			add(stillWorks, c, "%v: %v", c, c.err)
		}
	}
	return all
}

// byText returns the calls with the verb v, which are posts or publications, by their text. It requires mu.
func (w *world) byText(v verb) map[string]*call {
	found := make(map[string]*call)
	for _, c := range w.callsOf(v) {
		found[c.text] = c
	}
	return found
}
