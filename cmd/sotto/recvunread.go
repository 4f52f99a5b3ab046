package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

const discardRemedy = "sotto recv --discard deletes such mail, and sotto block KEY stops a sender"

// leftovers counts the mail that recv could not take. It is safe for concurrent use.
type leftovers struct {
	mu                  sync.Mutex
	login               int // the counts restart at each login, which delivers the same mail again
	unsaved, unreadable int

	named []crypto.PublicKey // senders of unreadable mail that were reported recently
	since time.Time          // when named was emptied
}

func (l *leftovers) add(login, unsaved, unreadable int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if login != l.login {
		l.login, l.unsaved, l.unreadable = login, 0, 0
	}
	l.unsaved += unsaved
	l.unreadable += unreadable
}

// shouldName limits complaints to one per sender and three in all, each minute.
func (l *leftovers) shouldName(from crypto.PublicKey) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.since) > time.Minute {
		l.named, l.since = nil, time.Now()
	}
	if len(l.named) == 3 || slices.Contains(l.named, from) {
		return false
	}
	l.named = append(l.named, from)
	return true
}

// summary returns the counts in words, or "" if they are zero.
func (l *leftovers) summary() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var parts []string
	if l.unsaved > 0 {
		parts = append(parts, fmt.Sprintf("%d of the files could not be saved", l.unsaved))
	}
	if l.unreadable > 0 {
		parts = append(parts, fmt.Sprintf("%d of the messages could not be read", l.unreadable))
	}
	return strings.Join(parts, " and ")
}

// reportUnreadable reports an authentic message that cannot be opened here.
func (r *collection) reportUnreadable(from crypto.PublicKey, why error) {
	if !r.discard {
		r.left.add(r.link.status().logins, 0, 1)
	}
	switch {
	case !r.left.shouldName(from):
	case r.discard:
		r.p.complain("mail from %v cannot be read, and was discarded", from)
	case errors.Is(why, crypto.ErrUnknownKey):
		r.p.complain("mail from %v cannot be read here, and stays at the relay: its key is in the identity's %s directory. "+
			"Run sotto recv where that directory is, or copy it next to the identity file here; if it is lost, use sotto recv --discard. "+
			"The sender is being told, and new mail is readable here", from, stateSuffix)
	default:
		r.p.complain("mail from %v cannot be read, and stays at the relay: %v; %s", from, why, discardRemedy)
	}
}

// reportSkipped reports a file that stays at the relay.
func (r *collection) reportSkipped(from crypto.PublicKey, name string, why error) {
	r.left.add(r.link.status().logins, 1, 0)
	r.p.complain("a file from %v, %q, cannot be saved, and stays at the relay: %v; %s", from, name, why, discardRemedy)
}
