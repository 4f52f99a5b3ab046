package mail

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client"
)

const discardRemedy = "sotto recv --discard deletes such mail, and sotto block KEY stops a sender"

// maxCounted limits each of the counts of leftovers.
const maxCounted = 1 << 16

// leftovers counts the mail that recv could not take. It is safe for concurrent use.
type leftovers struct {
	mu         sync.Mutex
	login      int // the counts restart at each login, which delivers the same mail again
	unsaved    map[account.MailKey]bool
	unreadable map[account.MailKey]bool

	named []crypto.PublicKey // senders of unreadable or unsealed mail that were reported recently
	since time.Time          // when named was emptied
}

// restartAt clears the counts of an earlier login. The caller holds mu.
func (l *leftovers) restartAt(login int) {
	if login != l.login || l.unreadable == nil {
		l.login, l.unsaved, l.unreadable = login, make(map[account.MailKey]bool), make(map[account.MailKey]bool)
	}
}

func (l *leftovers) addUnsaved(login int, key account.MailKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.restartAt(login); len(l.unsaved) < maxCounted {
		l.unsaved[key] = true
	}
}

func (l *leftovers) addUnreadable(login int, key account.MailKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.restartAt(login); len(l.unreadable) < maxCounted {
		l.unreadable[key] = true
	}
}

// opened stops counting mail that has come again, or that its sender has withdrawn.
func (l *leftovers) opened(key account.MailKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.unreadable, key)
	delete(l.unsaved, key)
}

// shouldName limits warnings to one per sender and three in all, each minute.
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

func (l *leftovers) countUnreadable() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.unreadable)
}

// summary returns the counts in words, or "" if they are zero.
func (l *leftovers) summary() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var parts []string
	if len(l.unsaved) > 0 {
		parts = append(parts, fmt.Sprintf("%d of the files could not be saved", len(l.unsaved)))
	}
	if len(l.unreadable) > 0 {
		parts = append(parts, fmt.Sprintf("%d of the messages could not be read", len(l.unreadable)))
	}
	return strings.Join(parts, " and ")
}

// reportUnreadable reports an authentic message that cannot be opened here.
func (r *receiver) reportUnreadable(from crypto.PublicKey, why *client.UnreadableError) {
	if !r.Discard {
		r.left.addUnreadable(r.Status().Logins, account.KeyOfMail(from, why.ID))
	}
	switch {
	case !r.left.shouldName(from):
	case r.Discard:
		r.Console.Warnf("mail from %v cannot be read, and was discarded", r.Book.ByKey(from).Full())
	case errors.Is(why, crypto.ErrUnknownKey):
		r.Console.Warnf("mail from %v cannot be read here, and stays at the relay: %s. "+
			"If that directory is lost, use sotto recv --discard. The sender is being told",
			r.Book.ByKey(from).Full(), r.OtherDeviceRemedy())
	default:
		r.Console.Warnf("mail from %v cannot be read, and stays at the relay: %v; %s", r.Book.ByKey(from).Full(), why, discardRemedy)
	}
}

// reportUnreadableCount says once how much unreadable mail waits, when that number has stopped changing. With --follow, the
// summary at the end could be months away.
func (r *receiver) reportUnreadableCount(ctx context.Context) {
	last := 0
	for retry.Sleep(ctx, time.Second) {
		n := r.left.countUnreadable()
		if n > 0 && n == last {
			r.Console.Warnf("messages that cannot be read here, and wait at the relay: %d; %s", n, discardRemedy)
			return
		}
		last = n
	}
}

// reportUnsealed reports a message that is skipped because it is not sealed. The command does not fail because of it,
// since anybody can send such a message.
func (r *receiver) reportUnsealed(from crypto.PublicKey) {
	if r.left.shouldName(from) {
		r.Console.Warnf("skipped a message that claims to be from %v, because it is not sealed; "+
			"--unsealed admits such messages, and sotto recv without --json and --exec prints them", r.Book.ByKey(from).Full())
	}
}

// reportSkipped reports a file that stays at the relay. The client fetches one in parts by itself when its
// disk has room again.
func (r *receiver) reportSkipped(key account.MailKey, name string, inParts bool, why error) {
	r.left.addUnsaved(r.Status().Logins, key)
	cause, _ := r.whyUnsaved(why)
	next := "run sotto recv again"
	if inParts && r.Follow && (errors.Is(why, client.ErrFileDiskFull) || files.IsDiskFull(why)) {
		next = "it will be fetched"
	}
	r.Console.Warnf("a file from %s, %q, cannot be saved, and stays at the relay: %s, and %s; %s", r.Book.ByKey(key.Peer).Full(), name, cause, next, discardRemedy)
}
