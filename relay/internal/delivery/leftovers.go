package delivery

import (
	"errors"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A store that fails can leave entries that the consuming session is not going to read: one that it could not delete, or one
// that it wrote although it reported an error. The next session gets them. Until then they use up their sender's quota, and make
// its repeats look like duplicates of letters that are still to be acknowledged.

// noteLeftovers records that the inbox may have such entries.
func (rc *recipient) noteLeftovers() {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.flow.leftovers = true
}

// watchLeftovers gets the result of each put of a new message. If leftovers may have caused it, the inbox is read again.
// Only a session that acknowledges messages drops those that it has had.
func (rc *recipient) watchLeftovers(result inbox.Result) {
	isFull := errors.Is(result.Err, inbox.ErrSenderQuota) || errors.Is(result.Err, inbox.ErrInboxFull)
	if !isFull && !result.Repeat {
		if result.Err == nil || errors.Is(result.Err, inbox.ErrOutOfTurn) {
			return
		}
		rc.noteLeftovers()
		if refusalCode(result.Err) == msg.CodeInternal {
			rc.announceKept() // the entry may be stored, and otherwise no session at another relay would fetch it
			rc.router.pools.Rescan(rc.addr)
		}
		return
	}
	rc.mu.Lock()
	mustRescan := rc.flow.leftovers && rc.consumer != nil && rc.consumer.queue.Status().Acks
	rc.flow.leftovers = false
	rc.mu.Unlock()
	if mustRescan {
		rc.router.Rescan(rc.addr)
	}
}
