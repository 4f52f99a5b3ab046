package delivery

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/poolstore"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file holds the operations on messages that are already in the inbox.

// deleteBatch is how many entries are deleted with one call of the inbox.
const deleteBatch = 1000

// Waiting reports whether messages for a are in the inbox or on their way there, or the inbox fails.
func (r *Router) Waiting(a msg.Address) bool {
	if r.config.Inbox == nil {
		return false
	}
	if rc := r.recipients.find(a); rc != nil {
		rc.mu.Lock()
		storing := rc.flow.inFlight > rc.flow.forwarded
		rc.mu.Unlock()
		if storing {
			return true
		}
	}
	n, _, err := r.config.Inbox.Count(r.config.Context, a)
	return n > 0 || err != nil
}

// Rescan starts a new pass over the inbox of a, if a is online.
func (r *Router) Rescan(a msg.Address) {
	r.pools.Rescan(a)
	rc := r.recipients.find(a)
	if rc == nil || !rc.hasInbox() {
		return
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.consumer == nil {
		return
	}
	rc.flow.rescan = true
	if rc.reader == nil {
		rc.flow.divert()
		rc.startReader(confirmation{})
	}
	chans.Signal(rc.wake)
}

// Watch returns a channel that is signaled whenever a message has been stored for a.
func (r *Router) Watch(a msg.Address) (stored <-chan struct{}, cancel func()) {
	c := make(chan struct{}, 1)
	rc := r.recipients.acquire(a)
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.watchers = append(rc.watchers, c)
	return c, sync.OnceFunc(func() {
		defer rc.release()
		rc.mu.Lock()
		defer rc.mu.Unlock()
		rc.watchers = slices.DeleteFunc(rc.watchers, func(w chan struct{}) bool { return w == c })
	})
}

// SignalWatchers signals all channels of Watch, although nothing has been stored.
func (r *Router) SignalWatchers() {
	for _, rc := range r.recipients.list() {
		rc.mu.Lock()
		for _, w := range rc.watchers {
			chans.Signal(w)
		}
		rc.mu.Unlock()
	}
}

// Unattended calls Config.Unattended.
func (r *Router) Unattended(a msg.Address, sender Sender) {
	if r.config.Unattended != nil {
		r.config.Unattended(a, sender)
	}
}

// Remove deletes entries, and counts those that still existed as delivered.
func (r *Router) Remove(ctx context.Context, a msg.Address, seqs ...uint64) (int, error) {
	if r.config.Inbox == nil {
		return 0, nil
	}
	n, err := r.config.Inbox.Delete(ctx, a, seqs...)
	r.config.Ledger.Move(ledger.Stored, ledger.Delivered, n)
	r.Removed(a, seqs...)
	return n, err
}

// deleteDelivered is Remove for entries that must go even if the server is closing.
func (rc *recipient) deleteDelivered(seqs ...uint64) {
	r := rc.router
	n, err := r.Remove(context.WithoutCancel(r.config.Context), rc.addr, seqs...)
	if n > 0 && errors.Is(err, inbox.ErrStorageFull) {
		return // the store logs once that it will record removals when it has room
	}
	if err != nil {
		rc.noteLeftovers()
	}
	if isUnexpected(err) {
		r.config.Log.Error("cannot delete delivered messages from the inbox; they may be delivered again", "err", err)
	}
}

// isUnexpected reports whether an error of the inbox is worth logging. The loss of a cluster is
// logged once, elsewhere.
func isUnexpected(err error) bool { return err != nil && !errors.Is(err, cluster.ErrUnavailable) }

// HoldsMessages reports whether the entries of a realm are messages. Other entries are not counted, and nobody is
// notified when they expire.
func (r *Router) HoldsMessages(realm msg.Realm) bool {
	return realm != poolstore.RealmFinished && (realm != r.config.LogRealm || realm == 0)
}

// Purge deletes the expired entries and notifies their senders.
func (r *Router) Purge() {
	for more := r.config.Inbox != nil; more && r.config.Context.Err() == nil; {
		var expired []*inbox.Entry
		others := 0
		n, err := r.config.Inbox.Purge(r.config.Context, deleteBatch, func(e *inbox.Entry) {
			if !r.HoldsMessages(e.To.Realm) {
				others++
			} else {
				expired = append(expired, e)
			}
		})
		r.config.Ledger.Move(ledger.Stored, ledger.Expired, n-others)
		r.removedEntries(expired)
		r.notifySenders(expired, msg.NoticeExpired, msg.CodeNone)
		if isUnexpected(err) {
			r.config.Log.Error("cannot purge expired messages from the inbox", "err", err)
		}
		more = n >= deleteBatch
	}
}

// CountDisplaced accounts for the entries that a put has removed, and notifies their senders. id is the ID of the
// message that was put. If the message has replaced an expired entry with the same ID, no notice is sent, because the
// sender would think that the new message had expired.
func (r *Router) CountDisplaced(result inbox.Result, id msg.ID) {
	r.config.Ledger.Move(ledger.Stored, ledger.DroppedEvicted, len(result.Dropped))
	r.config.Ledger.Move(ledger.Stored, ledger.Expired, len(result.Expired))
	r.notifySenders(result.Dropped, msg.NoticeDropped, msg.CodeInboxFull)
	r.removedEntries(result.Dropped)
	r.removedEntries(result.Expired)
	expired := result.Expired
	if result.Err == nil && id != (msg.ID{}) {
		expired = slices.DeleteFunc(slices.Clone(expired), func(e *inbox.Entry) bool { return e.ID == id })
	}
	r.notifySenders(expired, msg.NoticeExpired, msg.CodeNone)
}

func (r *Router) removedEntries(entries []*inbox.Entry) {
	for _, e := range entries {
		r.Removed(e.To, e.Seq)
	}
}

func (r *Router) notifySenders(entries []*inbox.Entry, kind msg.NoticeKind, code msg.Code) {
	if len(entries) == 0 {
		return
	}
	var f sendq.Flusher
	f.Hold()
	defer f.Release()
	for _, e := range entries {
		if e.To.Realm != poolstore.RealmDead { // the sender of a dead job has had its result
			r.Notify(e.From, msg.Notice{Kind: kind, Code: code, Peer: e.To, ID: e.ID, Flags: e.Flags}, &f)
		}
	}
}
