//go:build long || medium

package groups

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/sotto-relay/sotto/internal/testenv/sim"
	"github.com/sotto-relay/sotto/relay/client"
)

type rule string

const (
	callsEnd   rule = "every call ends once the faults stop"
	trueResult rule = "every result is true, or says that the outcome is unknown"
)

// A breach is a case in which a rule does not hold. Its other fields are nil where they do not apply.
type breach struct {
	rule     rule
	text     string
	call     *call
	era      *era
	person   *person
	listener *listener
}

// breaches returns all breaches of the rules, as far as they can be judged yet. It requires mu.
func (w *world) breaches() []breach {
	var all []breach
	for _, c := range w.calls {
		if c.ended == never {
			all = append(all, breach{rule: callsEnd, call: c, text: c.String()})
		}
	}
	return slices.Concat(all, w.memberBreaches(), w.postBreaches(), w.topicBreaches())
}

// isUnknown reports whether the caller cannot know if a call has taken effect.
func (c *call) isUnknown() bool {
	return c.ended == never || errors.Is(c.err, sim.ErrCrashed) || errors.Is(c.err, client.ErrOutcomeUnknown)
}

// hasFailed reports whether the caller was told that a call has had no effect.
func (c *call) hasFailed() bool { return c.err != nil && !c.isUnknown() }

// excuse returns the name of the first exception that allows a breach, or "". It requires mu.
func (w *world) excuse(b breach) string {
	for _, e := range exceptions {
		if slices.Contains(e.rules, b.rule) && e.applies(w, b) {
			return e.name
		}
	}
	return ""
}

// isAtRest reports whether everything that must eventually happen has happened.
func (w *world) isAtRest() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !slices.ContainsFunc(w.breaches(), func(b breach) bool {
		return slices.Contains([]rule{callsEnd, leavingWorks, readsAll, heardOrGap}, b.rule) && w.excuse(b) == ""
	})
}

// A tally counts the calls of all seeds, and how often each exception was used.
type tally map[string]int

func (t tally) String() string {
	text := "calls and exceptions:"
	for _, name := range slices.Sorted(maps.Keys(t)) {
		text += fmt.Sprintf("\n%7d %s", t[name], name)
	}
	return text
}

// judge fails the test for each breach that has no exception, and counts the others.
func (w *world) judge(used tally) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.calls {
		if c.succeeded() {
			used["a device "+string(c.verb)]++
		}
	}
	failures := make(map[rule]int)
	for _, b := range w.breaches() {
		if name := w.excuse(b); name != "" {
			used["except: "+name]++
			continue
		}
		failures[b.rule]++
		if failures[b.rule] <= 2 {
			w.t.Errorf("broken: %s: %s", b.rule, b.text)
		}
	}
	if w.t.Failed() {
		w.t.Logf("in:\n%s", w.Notes())
	}
}
