package delivery

import (
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file gives an inbox extra room for the entries that its session has skipped, so that they do not crowd out the
// entries that the session would read (spec inbox.md, "Skipped letters").

// A sender's own limits rise by at most one default window, so that the sender stays bounded, and still gets back
// pressure from a recipient that postpones its messages.
const (
	senderAllowanceMessages = 256
	senderAllowanceBytes    = 8 << 20
)

// maxSkippedEntries bounds the memory for a session that skips everything, and the growth of its inbox.
const maxSkippedEntries = 1 << 14

// skippedEntries are the entries of an inbox that its consuming session has skipped.
type skippedEntries struct {
	bySeq    map[uint64]skippedEntry
	bySender map[msg.Address]amount
	bytes    int64
}

type skippedEntry struct {
	from msg.Address
	size int64
}

type amount struct {
	messages int
	bytes    int64
}

// noteSkipped records that the consumer has skipped the entry seq. The caller holds mu.
func (rc *recipient) noteSkipped(seq uint64, from msg.Address, size int) {
	if rc.router.isShared() { // the other servers would not know of it
		return
	}
	if rc.skipped == nil {
		rc.skipped = &skippedEntries{bySeq: make(map[uint64]skippedEntry), bySender: make(map[msg.Address]amount)}
	}
	s := rc.skipped
	if _, known := s.bySeq[seq]; known || len(s.bySeq) == maxSkippedEntries {
		return
	}
	s.bySeq[seq] = skippedEntry{from: from, size: int64(size)}
	s.count(from, 1, int64(size))
}

func (s *skippedEntries) count(from msg.Address, messages int, bytes int64) {
	s.bytes += bytes
	sum := s.bySender[from]
	sum.messages += messages
	sum.bytes += bytes
	if sum.messages == 0 {
		delete(s.bySender, from)
	} else {
		s.bySender[from] = sum
	}
}

// Removed must be called for the entries that leave the inbox of the address a. This matters if the address's session
// has skipped the entries, if the address has a pool, or if the entries are borrowed from another relay.
func (r *Router) Removed(a msg.Address, seqs ...uint64) {
	if remote := r.config.Remote(); remote != nil {
		remote.Removed(a)
	}
	r.pools.Removed(a, seqs)
	rc := r.recipients.find(a)
	if rc == nil {
		return
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	s := rc.skipped
	if s == nil {
		return
	}
	for _, seq := range seqs {
		if e, ok := s.bySeq[seq]; ok {
			delete(s.bySeq, seq)
			s.count(e.from, -1, -e.size)
		}
	}
	if len(s.bySeq) == 0 {
		rc.skipped = nil
	}
}

// quotaFor is like Router.QuotaFor, but adds room for the entries that the consumer has skipped.
func (rc *recipient) quotaFor(m *msg.Message, q inbox.Quota) inbox.Quota {
	q = rc.router.QuotaFor(m, q)
	rc.mu.Lock()
	defer rc.mu.Unlock()
	s := rc.skipped
	if s == nil {
		return q
	}
	q.Messages = Raise(q.Messages, len(s.bySeq))
	q.Bytes = Raise(q.Bytes, s.bytes)
	// Evicting a skipped entry also takes away its extra room, so each put would evict more of them.
	q.DropOldest = false

	own := s.bySender[m.From]
	messages := min(own.messages, senderAllowanceMessages)
	q.PerSender = Raise(q.PerSender, messages)
	q.SenderTotal = Raise(q.SenderTotal, messages)
	q.SenderBytes = Raise(q.SenderBytes, min(own.bytes, senderAllowanceBytes))
	return q
}

// Raise adds n to a limit, unless the limit is zero or negative, which means none, or the sum would overflow.
func Raise[T int | int64](limit, n T) T {
	if limit <= 0 {
		return limit
	}
	return max(limit, limit+n)
}
