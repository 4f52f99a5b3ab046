package peering

import (
	"bytes"
	"iter"
	"maps"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
)

// MaxLinks is the number of links beyond which the least recently used incoming one is closed.
const MaxLinks = 512

// A Table holds the open links. There is one current link for each linked relay. If both relays
// have dialled, the other link is retired: it finishes its work and takes no new frames.
type Table struct {
	dir     *Directory
	current map[crypto.PublicKey]*Link
	all     map[*Link]struct{}
	version uint64 // grows when current changes
}

func newTable(dir *Directory) *Table {
	return &Table{dir: dir, current: make(map[crypto.PublicKey]*Link), all: make(map[*Link]struct{})}
}

// Get returns the current link with a relay, or nil.
func (t *Table) Get(key crypto.PublicKey) *Link { return t.current[key] }

// Len returns the number of linked relays.
func (t *Table) Len() int { return len(t.current) }

// All returns the open links, including retired ones.
func (t *Table) All() iter.Seq[*Link] { return maps.Keys(t.all) }

// add inserts a link and reports whether it has become the current one. Of two links in opposite
// directions, both relays keep the one that the relay with the lower key dialled.
func (t *Table) add(l *Link, now time.Time) (current bool) {
	if len(t.all) >= MaxLinks && t.staying() >= MaxLinks {
		t.MakeRoom()
	}
	t.all[l] = struct{}{}
	if old := t.current[l.Key]; old != nil {
		if first, second := old.Dialler(), l.Dialler(); bytes.Compare(first[:], second[:]) < 0 {
			l.retired = true
			return false
		}
		old.retired, old.lastUsed = true, now
	}
	t.current[l.Key] = l
	t.version++
	return true
}

// Remove removes a link whose connection has ended, and reports whether it was the current one.
func (t *Table) Remove(l *Link) (current bool) {
	l.closed = true
	delete(t.all, l)
	if t.current[l.Key] != l {
		return false
	}
	delete(t.current, l.Key)
	t.version++
	return true
}

// MakeRoom closes the least recently used incoming link that is not with a configured peer.
func (t *Table) MakeRoom() {
	var idlest *Link
	for l := range t.all {
		if !l.closing && !l.Dialled && !t.dir.is(l.Key, Configured) && (idlest == nil || l.lastUsed.Before(idlest.lastUsed)) {
			idlest = l
		}
	}
	if idlest != nil {
		idlest.End(relay.CodeOverloaded, "too many links")
	}
}

// staying returns the number of links that are not being closed.
func (t *Table) staying() (n int) {
	for l := range t.all {
		if !l.closing {
			n++
		}
	}
	return n
}
