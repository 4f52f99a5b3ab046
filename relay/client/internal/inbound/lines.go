package inbound

import (
	"cmp"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
)

// A line holds the unfinished letters of one sender.
type line struct {
	sender  crypto.PublicKey
	letters []*Arrival  // oldest first
	short   [1]*Arrival // backs letters at first, which saves an allocation while the application keeps up
	all     outbox.Load
	passed  outbox.Load

	notBefore *time.Timer // nil unless the line waits for a retry
	blocked   bool        // the lookahead had no room for one of the letters during that wait
	next      *Arrival    // its entry in lines.due, or nil
}

// lines holds a line for each sender that has unfinished letters, and counts them.
type lines struct {
	of     map[crypto.PublicKey]*line
	due    []*Arrival  // the next letter of each line that is due, by turn
	window outbox.Load // the letters that are neither taken nor passed
	passed outbox.Load
}

func (ls *lines) add(a *Arrival) {
	l := ls.of[a.Frame.Sender]
	if l == nil {
		l = &line{sender: a.Frame.Sender}
		l.letters = l.short[:0]
		ls.of[l.sender] = l
	}
	l.letters = append(l.letters, a)
	a.line = l
	ls.count(a, 1)
	if l.next == nil {
		ls.schedule(l)
	}
}

func (ls *lines) remove(a *Arrival) {
	l := a.line
	ls.count(a, -1)
	a.line = nil
	l.letters = deleteAt(l.letters, slices.Index(l.letters, a))
	ls.schedule(l)
	if len(l.letters) == 0 {
		ls.endWait(l)
		delete(ls.of, l.sender)
	}
}

func (ls *lines) setTaken(a *Arrival, taken bool) {
	ls.count(a, -1)
	a.taken = taken
	ls.count(a, 1)
	ls.schedule(a.line)
}

func (ls *lines) setPassed(a *Arrival) {
	ls.count(a, -1)
	a.passed = true
	ls.count(a, 1)
}

// endWait makes a line due.
func (ls *lines) endWait(l *line) {
	if l.notBefore != nil {
		l.notBefore.Stop()
	}
	l.notBefore = nil
	l.blocked = false
	ls.schedule(l)
}

// count adds a letter to the counters, or with a sign of -1 subtracts it.
func (ls *lines) count(a *Arrival, sign int) {
	a.line.all.Add(a.Size, sign)
	if a.passed {
		a.line.passed.Add(a.Size, sign)
		ls.passed.Add(a.Size, sign)
	} else if !a.taken {
		ls.window.Add(a.Size, sign)
	}
}

// schedule updates the entry of a line in due.
func (ls *lines) schedule(l *line) {
	if l.next != nil {
		ls.due = deleteAt(ls.due, slices.Index(ls.due, l.next))
		l.next = nil
	}
	if l.notBefore != nil {
		return
	}
	if i := slices.IndexFunc(l.letters, func(a *Arrival) bool { return !a.taken }); i >= 0 {
		l.next = l.letters[i]
		place, _ := slices.BinarySearchFunc(ls.due, l.next, byTurn)
		ls.due = slices.Insert(ls.due, place, l.next)
	}
}

func byTurn(a, b *Arrival) int { return cmp.Compare(a.turn, b.turn) }

// deleteAt is slices.Delete for one letter, but does not move a long line to remove its first.
func deleteAt(letters []*Arrival, i int) []*Arrival {
	if i > 0 || len(letters) == 1 {
		return slices.Delete(letters, i, i+1)
	}
	letters[0] = nil
	return letters[1:]
}
