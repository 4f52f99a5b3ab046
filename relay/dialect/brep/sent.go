package brep

import (
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/relay"
)

// A sent holds the outcomes of one sender's recent messages. A duplicate is answered with the original outcome and is
// not delivered again (spec native.md, "Delivery"). A message that was refused on arrival may be retried, but only in
// a session that was told of the refusal. A sender that was disconnected before learning of it has sent later
// messages, so accepting its resend would break the order. After a temporary failure or a refusal for lack of room,
// any session may retry a message, provided that no later message has overtaken it.
type sent struct {
	memory *memory
	sender crypto.PublicKey
	account

	// These describe the key as a recipient.
	consumers    atomic.Int32 // its primary sessions
	acknowledged atomic.Int64 // acknowledged is when a primary session last sent an ACK, in ms since 1970.

	// turn is held from where a message is found to be new until it is with its
	// recipient or in the inbox. For a moment a sender may have two sessions, and the
	// newer one repeats what the older one has not done with: what it sends after that
	// must not come first.
	turn sync.Mutex
	// spare is the Turn for the next message. It is reused, so that only a pending message costs an allocation. It is
	// guarded by turn.
	spare *inbox.Turn

	mu      sync.Mutex // held by the callers of all methods but expire and keepTurn
	history history
	open    []openTurn // oldest first
	failing uint8      // failing is the number of further sweeps for which followsFailure has to search.
}

// An outcome is what a receipt says of a message. The zero value stands for a
// message that is still on its way.
type outcome struct {
	status frame.ReceiptStatus
	flags  uint8 // flags are the flags of the first receipt.
	code   relay.Code
	reason string // If reason is empty, the name of the code is sent.
	proof  *proof // proof belongs to the status ReceiptAcknowledged.
}

// A proof is a recipient's signature or token, which nobody has verified.
type proof struct {
	recipient [32]byte
	signature [64]byte
}

// A detail is the part of a message's record that is zero if it has simply been delivered or stored.
type detail struct {
	reason string // see outcome, also for proof and code
	proof  *proof
	asks   *session // asks is the session on which the message came again before it had an outcome.
	told   uint32   // the number of the session that knows that it was refused at the door
	owner  uint32   // the number of the secondary session that sent it last; zero for a primary one
	code   relay.Code

	hadRole bool // the owner was a standby session with the primary role
	shared  bool // another session has sent a message with this id too
}

// recall reports whether a message that has arrived in the session s is a duplicate, and if so, returns the
// outcome of the original. Otherwise it remembers the message from now on. A message that would overtake a failed one is
// treated like a duplicate of that, once.
func (x *sent) recall(m *frame.Brep, s *session) (original outcome, duplicate bool) {
	h, id, content := &x.history, x.hashID(m.ID), x.hashContent(m)
	mustWait := m.Flags&(frame.FlagReceipt|frame.FlagEphemeral) == frame.FlagReceipt
	n, known := h.find(id)
	shared := known && (h.detail(n).shared || h.detail(n).owner != s.owner())
	if known && h.entry(n).content == content {
		mustWait = mustWait && h.detail(n).told != s.number
		if x.mayRetry(n) { // it keeps its place, so that it does not seem to overtake those that failed with it
			h.entry(n).status = 0
			h.entry(n).tick = uint8(x.memory.tick.Load())
			h.setDetail(n, detail{owner: s.owner(), hadRole: s.hasRole(), shared: shared})
			return x.checkTurn(m, n, s, mustWait)
		}
		// Clients never give up on a letter that is stored first, or on a notice (which has a quiet ID). After a
		// retriable refusal, a resend of these counts as a new message. If the relay merely repeated the refusal,
		// later messages would overtake it.
		isPersistent := h.entry(n).storeFirst || isStorable(m) && wire.IsQuiet(m.ID)
		isNew := isPersistent && h.detail(n).isRetriable()
		if status, d := h.entry(n).status, h.detail(n); !isNew && (d.told == 0 || d.told != s.number) {
			d.owner, d.hadRole = s.owner(), s.hasRole()
			d.shared = shared
			if d.told != 0 {
				d.told = s.number
			}
			if status == 0 {
				d.asks = s
			}
			h.setDetail(n, d)
			return outcome{status: status, code: d.code, reason: d.reason, proof: d.proof}, true
		}
	}
	if h.len() == h.capacity() {
		x.grow()
	}
	n = h.add(entry{
		id: id, content: content, to: x.hashDestination(m), tick: uint8(x.memory.tick.Load()),
		storeFirst: m.Flags&frame.FlagStore != 0 && isStorable(m),
	})
	if owner := s.owner(); owner != 0 || shared {
		h.setDetail(n, detail{owner: owner, hadRole: s.hasRole(), shared: shared})
	}
	return x.checkTurn(m, n, s, mustWait)
}

// learn records the outcome of a message. news is false if a higher status is already known.
// asks is the session that resent the message while its outcome was open, and should get the
// answer. If it is nil, the session numbered by gets it.
func (x *sent) learn(id relay.ID, o outcome, by uint32) (asks *session, news bool) {
	n, ok := x.find(id)
	if !ok {
		return nil, true
	}
	e := x.history.entry(n)
	if x.history.details == nil && e.status == 0 && o.status < frame.ReceiptAcknowledged { // the usual case
		e.status = o.status
		return nil, true
	}
	d := x.history.detail(n)
	switch {
	case d.told != 0:
		return nil, true
	case o.status < e.status && e.status <= frame.ReceiptAcknowledged:
		return nil, false
	}
	asks, d.asks = d.asks, nil
	if mayPass(o.code) {
		x.failing = failingSweeps
	}
	if e.status == 0 && o.status == frame.ReceiptRefused {
		d.told = by
		if asks != nil {
			d.told = asks.number
		}
	}
	e.status, d.code, d.reason, d.proof = o.status, o.code, o.reason, o.proof
	x.history.setDetail(n, d)
	return asks, true
}

// concerns reports whether a session is told the later outcomes of a message. If several sessions have sent its id, or
// may have, each of them may be waiting.
func (x *sent) concerns(s *session, id relay.ID) bool {
	n, ok := x.find(id)
	if !ok || x.history.forgotUnread {
		return true
	}
	d := x.history.detail(n)
	return d.shared || s.follows(d)
}

// find returns the number in the history of the newest message with an id.
func (x *sent) find(id relay.ID) (n uint16, ok bool) { return x.history.find(x.hashID(id)) }

func (x *sent) hashID(id relay.ID) uint64 { return maphash.Bytes(x.memory.seed, id[:]) }

func (x *sent) hashContent(m *frame.Brep) uint32 {
	if m.Signature == [64]byte{} {
		// maphash.Bytes hashes 128 bytes at a time, which is several times slower for large messages.
		return uint32(maphash.Comparable(x.memory.seed, borrow(m.Payload)))
	}
	return uint32(maphash.Bytes(x.memory.seed, m.Signature[:]))
}

// grow doubles the history, if the memory has room.
func (x *sent) grow() {
	if n := max(2*x.history.capacity(), 8); n <= rememberMax && x.memory.reserve(x, n) {
		x.history.resize(n)
	}
}

// expire forgets the messages that are old at the given tick, and returns the places that the others
// do not need.
func (x *sent) expire(now uint8) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.failing > 0 {
		x.failing--
	}
	if len(x.open) == 0 {
		x.open = nil // frees its array
	}
	h := &x.history
	for h.len() > 0 && now-h.entry(h.first).tick > uint8(rememberFor/sweepInterval) {
		h.dropOldest()
	}
	n := h.capacity()
	for n > 0 && h.len() <= n/4 {
		n /= 2
	}
	if n < h.capacity() {
		h.resize(n)
		x.memory.release(x, n)
	}
}
