package delivery

import (
	"slices"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file moves messages from a session's queue back to the inbox.

// returnToInbox stores what a session has left behind, and drops what need not or cannot be stored.
// The caller holds order.
func (rc *recipient) returnToInbox(s *Session, left []sendq.Leftover) {
	all := len(left)
	left = slices.DeleteFunc(left, func(l sendq.Leftover) bool { return !rc.hasInbox() || l.Ephemeral || l.Shared })
	rc.router.config.Ledger.Move(ledger.Queued, ledger.DroppedGone, all-len(left))
	if len(left) == 0 {
		return
	}
	rc.mu.Lock()
	rc.flow.inFlight += len(left)
	rc.flow.divert()
	rc.mu.Unlock()
	rc.putBack(s, left)
}

// storeCopies stores messages that s has already been sent, without interrupting live delivery.
// take returns them. It is called under mu, and only if s is the consumer.
func (rc *recipient) storeCopies(s *Session, take func() []sendq.Leftover) {
	rc.order.Lock()
	defer rc.order.Unlock()
	rc.mu.Lock()
	var copies []sendq.Leftover
	if rc.consumer == s {
		copies = take()
	}
	if len(copies) > 0 && rc.hasInbox() {
		rc.flow.inFlight += len(copies)
		rc.ensureReader() // The reader deletes the copies that are acknowledged after all.
	}
	rc.mu.Unlock()
	if rc.hasInbox() {
		rc.putBack(s, copies)
		return
	}
	for i := range copies {
		rc.router.config.Ledger.Move(ledger.Queued, ledger.DroppedRefused, 1)
		rc.notifySender(s, &copies[i], msg.NoticeDropped, msg.CodeNotHere)
	}
}

// putBack stores messages from the queue of s. The caller holds order, and has added them to
// flow.inFlight.
func (rc *recipient) putBack(s *Session, left []sendq.Leftover) {
	config := &rc.router.config
	for _, l := range left {
		config.Ledger.Move(ledger.Queued, ledger.Storing, 1)
		// These messages have been accepted, and the queue has bounded them, so no quota applies.
		// But a session can skip any number of messages.
		var quota inbox.Quota
		if l.Skipped {
			quota = rc.quotaFor(&l.Message, s.Quota.Quota)
		}
		rc.retain()
		entry := rc.newEntry(&l.Message, l.Received, s.Quota)
		store := rc.storeFor(&l.Message, config.Inbox, func() { s.queue.Entries().Delayed(&l) })
		rc.router.puts.Put(config.Context, store, entry, quota, rc.router.reporting(entry, nil, func(result inbox.Result) {
			defer rc.release()
			rc.putBackDone(s, &l, result)
		}))
	}
}

func (rc *recipient) putBackDone(s *Session, l *sendq.Leftover, result inbox.Result) {
	rc.router.config.StoreFailed(result.Err)
	rc.router.CountDisplaced(result, l.ID)
	s.conn.Limited(exceededLimit(result))
	seq := result.Seq
	if result.Err != nil {
		seq = 0
	}
	original := s.queue.Entries().Stored(l, seq)
	rc.mu.Lock()
	if seq != 0 && rc.consumer == s && s.queue.Entries().HasSkipped(l.From, l.ID) {
		rc.noteSkipped(seq, l.From, len(l.Data))
	}
	rc.mu.Unlock()
	counts := rc.router.config.Ledger
	switch {
	case result.Repeat:
		counts.Move(ledger.Storing, ledger.DroppedDuplicate, 1)
		if original != sendq.Written { // the sender of a repeat waits for its own receipt
			rc.notifySender(s, l, msg.NoticeStored, msg.CodeNone)
		}
	case result.Err == nil:
		counts.Move(ledger.Storing, ledger.Stored, 1)
		if original != sendq.Written {
			rc.notifySender(s, l, msg.NoticeStored, msg.CodeNone)
		}
	case original == sendq.Written:
		counts.Move(ledger.Storing, ledger.Delivered, 1)
	case original == sendq.TakenBack:
		counts.Move(ledger.Storing, ledger.DroppedRefused, 1)
		rc.notifySender(s, l, msg.NoticeDropped, refusalCode(result.Err))
	default:
		counts.Move(ledger.Storing, ledger.Queued, 1)
	}
	rc.endPut(seq, true)
	if l.Skipped && seq != 0 {
		rc.announceKept()
	}
}

func (rc *recipient) notifySender(s *Session, l *sendq.Leftover, kind msg.NoticeKind, code msg.Code) {
	rc.router.Notify(l.From, msg.Notice{Kind: kind, Code: code, Peer: rc.addr, ID: l.ID, Flags: l.Flags}, s.flusher)
}
