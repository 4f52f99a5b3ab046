//go:build long || medium

package groups

import (
	"fmt"
	"slices"
)

const (
	heardOrGap   rule = "a subscriber or a room's member gets each message or a gap"
	neverBack    rule = "a subscriber never goes back to an older retained value"
	endsLatest   rule = "a subscriber ends with the latest retained value"
	keepsLatest  rule = "the relay keeps the latest retained value"
	hearsNoLater rule = "whoever is out hears nothing from those who know that"
)

// topicBreaches judges the publications and what each listener has heard. It requires mu.
func (w *world) topicBreaches() (all []breach) {
	byText := w.byText(publishes)
	for _, l := range w.listeners {
		all = slices.Concat(all, w.wronglyHeard(l, byText), w.missed(l))
		for _, topic := range topics {
			values := l.values(topic, byText)
			all = append(all, goesBack(l, values)...)
			isLive := l.ended == never && slices.Contains(l.places, topic)
			if want := byText[w.retained[topic]]; isLive && want != nil && (len(values) == 0 || values[len(values)-1] != want) {
				all = append(all, breach{rule: endsLatest, listener: l, call: want, text: fmt.Sprintf("%s lacks %v", l.name, want)})
			}
		}
	}
	for _, c := range w.callsOf(publishes) {
		kept := byText[w.retained[c.place]]
		if w.retained != nil && c.retains && c.succeeded() && (kept == nil || !kept.isUnknown() && kept.ended < c.began) {
			all = append(all, breach{rule: keepsLatest, call: c, text: fmt.Sprintf("it has %v instead of %v", kept, c)})
		}
	}
	return all
}

// wronglyHeard finds the publications that a listener should not have got.
func (w *world) wronglyHeard(l *listener, byText map[string]*call) (all []breach) {
	p := l.run.person
	for _, h := range l.heard {
		c := byText[h.text]
		if h.gap {
			continue
		}
		if c.hasFailed() {
			all = append(all, breach{rule: trueResult, call: c, text: fmt.Sprintf("%s hears %v in spite of: %v", l.name, c, c.err)})
		}
		isKnownOut := p != w.owner() && !slices.Contains(c.members, p) && !w.sometime(period{c.began, h.at}, p.isIn)
		if c.place == groupRoomName && isKnownOut {
			all = append(all, breach{rule: hearsNoLater, listener: l, call: c, text: fmt.Sprintf("%s hears %v", l.name, c)})
		}
	}
	return all
}

// missed finds the confirmed publications that a listener has not got, and for which it has got no gap in time.
func (w *world) missed(l *listener) (all []breach) {
	for _, c := range w.callsOf(publishes) {
		isOwnMessage := c.run == l.run && !slices.Contains(topics, c.place)
		if !c.succeeded() || c.began < l.began || !slices.Contains(l.places, c.place) || isOwnMessage {
			continue
		}
		if !w.isAccountedFor(l, c) {
			all = append(all, breach{rule: heardOrGap, listener: l, call: c, text: fmt.Sprintf("%s lacks %v", l.name, c)})
		}
	}
	return all
}

// isAccountedFor reports whether a listener has got the publication c. A gap or the listener's own end counts too,
// provided that it came before the sender's next publication.
func (w *world) isAccountedFor(l *listener, c *call) bool {
	if slices.ContainsFunc(l.heard, func(h hearing) bool { return h.text == c.text }) {
		return true
	}
	next := slices.IndexFunc(w.calls, func(other *call) bool { return other.after == c })
	for _, h := range l.heard {
		if h.gap && h.at > c.began {
			return true
		}
		if next >= 0 && h.text == w.calls[next].text {
			return false
		}
	}
	return l.ended != never
}

// values returns the retaining publications that a listener has got for a topic, without direct repeats.
func (l *listener) values(topic string, byText map[string]*call) (found []*call) {
	for _, h := range l.heard {
		if c := byText[h.text]; !h.gap && c.place == topic && c.retains {
			found = append(found, c)
		}
	}
	return slices.Compact(found)
}

// goesBack finds a retained value that is out of order: one that the listener has had before, or that was confirmed
// before the previously received value was published.
func goesBack(l *listener, values []*call) []breach {
	for i := 1; i < len(values); i++ {
		c, previous := values[i], values[i-1]
		if slices.Contains(values[:i], c) || c.succeeded() && c.ended < previous.began {
			return []breach{{rule: neverBack, listener: l, call: c, text: fmt.Sprintf("%s gets %v after %v", l.name, c, previous)}}
		}
	}
	return nil
}
