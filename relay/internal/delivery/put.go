package delivery

import (
	"bytes"
	"errors"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// store puts a new message into the inbox. reason is why no session took it.
func (r *Router) store(e *envelope, reason offerResult) msg.Outcome {
	if r.config.Inbox == nil || e.Ephemeral {
		if reason == overflow {
			return r.config.Ledger.Refuse(msg.CodeOverloaded)
		}
		return r.config.Ledger.Refuse(msg.CodeNotHere)
	}
	rc := r.recipients.acquire(e.To)
	if reason == unavailable { // the recipient may have logged in or caught up since
		if reason = rc.offer(e); reason == accepted {
			rc.release()
			return delivered
		}
	}
	if err := r.checkPut(e.origin.Sender, e.Message); err != nil {
		rc.release()
		return r.countPut(inbox.Result{Err: err}, e.ID, e.origin.Sender)
	}
	p := &put{
		recipient: rc, sender: e.origin.Sender, turn: e.Turn,
		ordered: reason != unfit, // an unfit message waits for another session, and later ones pass it
		receipt: msg.Receipt{To: rc.addr, ID: e.ID, Flags: e.Flags, Note: bytes.Clone(e.Note)},
	}
	rc.beginPut(p.ordered)
	quota := rc.quotaFor(e.Message, e.origin.Quota.Quota)
	entry := rc.newEntry(e.Message, e.meta.Received, e.origin.Quota)
	done := r.reporting(entry, e.origin.Sender, p.done)
	backdate(entry, e.Message)
	rc.order.RLock()
	r.puts.Put(r.config.Context, rc.storeFor(e.Message, r.config.Inbox, nil), entry, quota, done)
	rc.order.RUnlock()
	if p.oneFinished.Swap(true) {
		return p.receipt.Outcome
	}
	return pending
}

// checkPut returns the error with which a new message is refused before the inbox is asked, or nil.
func (r *Router) checkPut(sender Sender, m *msg.Message) error {
	var err error
	switch {
	case m.After.Failed():
		err = inbox.ErrOutOfTurn
	case !r.hasShare(sender, m):
		err = inbox.ErrStorageFull
	default:
		return nil
	}
	m.Turn.Decide(err)
	return err
}

// reporting returns the callback for the put of e, which serves Config.Storing and then calls done. sender may be nil.
func (r *Router) reporting(e *inbox.Entry, sender Sender, done func(inbox.Result)) func(inbox.Result) {
	if r.config.Storing == nil {
		return done
	}
	stored := r.config.Storing(e, fairshare.SourceOf(sender))
	if stored == nil {
		return done
	}
	return func(result inbox.Result) {
		if result.Err == nil && !result.Repeat {
			stored(result.Seq)
		}
		done(result)
	}
}

// A put is a new message on its way into the inbox.
type put struct {
	recipient *recipient
	sender    Sender
	turn      *inbox.Turn
	ordered   bool
	receipt   msg.Receipt

	// store and done finish in either order, and the second one reports the outcome.
	oneFinished atomic.Bool
}

func (p *put) done(result inbox.Result) {
	rc := p.recipient
	defer rc.release()
	// Decide the turn here, since the failure may come from a wrapper of the store, and delivery may be live again
	// after this call.
	p.turn.Decide(result.Err)
	p.receipt.Outcome = rc.router.countPut(result, p.receipt.ID, p.sender)
	rc.endPutFrom(p.sender, result.Seq, p.ordered)
	rc.watchLeftovers(result)
	if p.oneFinished.Swap(true) {
		p.sender.Settled(p.receipt)
	}
}

// countPut accounts for the put of a new message, and returns its outcome.
func (r *Router) countPut(result inbox.Result, id msg.ID, sender Sender) msg.Outcome {
	r.config.StoreFailed(result.Err)
	r.CountDisplaced(result, id)
	sender.Limited(exceededLimit(result))
	switch counts := r.config.Ledger; {
	case errors.Is(result.Err, inbox.ErrOutOfTurn): // the message will be sent again, and the relay is not at fault
		return outOfTurn
	case result.Err != nil:
		return counts.Refuse(refusalCode(result.Err))
	case result.Repeat:
		counts.Move(ledger.New, ledger.DroppedDuplicate, 1)
	default:
		counts.Move(ledger.New, ledger.Stored, 1)
	}
	return msg.Outcome{Status: msg.Stored}
}

// An idMapper stores some messages under another ID than their own, so that a forgery does not make
// the inbox take the real message for a duplicate.
type idMapper interface {
	EntryID(*inbox.Entry) msg.ID
	MessageID(*inbox.Entry) msg.ID // the inverse of EntryID
}

// newEntry returns the inbox entry for m, which shares its memory.
func (rc *recipient) newEntry(m *msg.Message, received time.Duration, q *Quota) *inbox.Entry {
	e := &inbox.Entry{
		To: rc.addr, From: m.From, ID: m.ID, Form: m.Form, Flags: m.Flags, Data: m.Data,
		Stored: sendq.Redate(rc.router.start).Add(received), Turn: m.Turn, After: m.After,
	}
	if ids, ok := rc.router.config.Extension(rc.addr.Realm).(idMapper); ok {
		e.ID = ids.EntryID(e)
	}
	ttl := q.TTL
	if q.SealedTTL > 0 && expiry.IsSealedLetter(e.To, e.Data) {
		ttl = q.SealedTTL
	}
	if m.TTL > 0 && (ttl == 0 || m.TTL < ttl) {
		ttl = m.TTL
	}
	if ttl > 0 {
		e.Expires = e.Stored.Add(ttl)
	}
	return e
}

// backdate sets the time of an entry that was moved from another relay to the time at which it was first accepted. It
// must be called after reporting, since the delay of a push counts from the arrival at this relay.
func backdate(e *inbox.Entry, m *msg.Message) {
	if m.Accepted != nil && m.Accepted.Before(e.Stored) {
		e.Stored = *m.Accepted
	}
}

// exceededLimit names the limits that may have made the inbox refuse or evict a message, if it did.
func exceededLimit(result inbox.Result) string {
	switch {
	case errors.Is(result.Err, inbox.ErrStorageFull):
		return "Inbox"
	case errors.Is(result.Err, inbox.ErrSenderQuota):
		return "InboxSenderBytes,InboxPerSender,SenderTotal"
	case errors.Is(result.Err, inbox.ErrInboxFull), len(result.Dropped) > 0:
		return "InboxBytes,InboxMessages"
	}
	return ""
}

func refusalCode(err error) msg.Code {
	switch {
	case errors.Is(err, inbox.ErrInboxFull):
		return msg.CodeInboxFull
	case errors.Is(err, inbox.ErrSenderQuota):
		return msg.CodeQuota
	case errors.Is(err, inbox.ErrStorageFull):
		return msg.CodeStorageFull
	case errors.Is(err, inbox.ErrExpired):
		return msg.CodeExpired
	case errors.Is(err, inbox.ErrClosed), errors.Is(err, cluster.ErrUnavailable):
		return msg.CodeGoingAway
	}
	return msg.CodeInternal
}
