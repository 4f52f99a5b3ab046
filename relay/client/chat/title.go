package chat

import (
	"sync"
	"time"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/crypto"
)

// This file implements spec chat.md, "Titles".

const (
	maxTitle  = 255       // bytes; with a longer title, a member could leave the others no room for a text
	maxSerial = 1<<53 - 1 // the largest integer that is exact in JavaScript
)

// A Title is what a group is called, with what is needed to tell it from an outdated one.
type Title struct {
	Text    string // empty if none is known
	Serial  int64  // grows with each renaming
	ByOwner bool   // otherwise it is only a member's word
}

func isValidTitle(text string) bool {
	return text != "" && len(text) <= maxTitle && utf8.ValidString(text)
}

// titleOf returns the title that a message gives, or the zero Title.
func titleOf(m Message, owner crypto.PublicKey) Title {
	switch {
	case !isValidTitle(m.Title) || m.Former:
		return Title{}
	case m.From != owner:
		return Title{Text: m.Title}
	}
	return Title{Text: m.Title, Serial: m.titleSerial, ByOwner: true}
}

// outranks reports whether t counts more than another title, whichever was posted first.
func (t Title) outranks(other Title) bool {
	return other.Text == "" || t.ByOwner && (!other.ByOwner || t.Serial > other.Serial)
}

// then returns the title that counts if next is posted after t.
func (t Title) then(next Title) Title {
	if next.outranks(t) || next.ByOwner && next.Serial == t.Serial {
		return next
	}
	return t
}

// renamed returns the owner's successor of t. The time lets it also replace a title that this device has not seen.
func (t Title) renamed(text string, now time.Time) Title {
	serial := max(t.Serial+1, now.Unix())
	return Title{Text: text, Serial: min(serial, maxSerial), ByOwner: true}
}

// A currentTitle holds the best title that a Chat has seen. It is safe for concurrent use.
type currentTitle struct {
	mu    sync.Mutex
	title Title
}

func (c *currentTitle) get() Title {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.title
}

// noteLatest takes a title that was posted after those seen so far.
func (c *currentTitle) noteLatest(t Title) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.title = c.title.then(t)
}

// noteEarlier takes a title that was posted before those seen so far.
func (c *currentTitle) noteEarlier(t Title) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.outranks(c.title) {
		c.title = t
	}
}

// choose takes the owner's Options.Title, and reports whether that replaces another.
func (c *currentTitle) choose(text string, now time.Time) (renames bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.title.Text != "" && c.title.Text != text {
		c.title = c.title.renamed(text, now)
		return true
	}
	c.title.Text = text
	c.title.ByOwner = true
	return false
}
