package brep

import (
	"cmp"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
)

// isRepeat says whether a frame has come before. It is then answered as the first
// one was, or will be.
func (s *session) isRepeat(f *frame.Brep) bool {
	x := s.sent
	if x == nil || f.ID == (relay.ID{}) {
		return false
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	first, repeat := x.recall(f, s)
	if !repeat {
		return false
	}
	if first == outOfTurn {
		s.port.Ignored("out of turn")
	} else {
		s.port.Ignored("repeat")
	}
	if first.status != 0 && f.Flags&frame.FlagReceipt != 0 {
		s.receipt(f.ID, first)
	}
	return true
}

// answer tells the peer of an extended session what became of its frame: all of
// it if it wanted a receipt, else a refusal only. It is called from any
// goroutine.
func (s *session) answer(id relay.ID, flags uint8, o relay.Outcome) {
	s.answerFor(relay.Address{}, id, flags, o)
}

// answerFor is answer for a direct message, whose receipt describes the recipient unless to is zero.
func (s *session) answerFor(to relay.Address, id relay.ID, flags uint8, o relay.Outcome) {
	if s.form == formLegacy || o.Status == relay.Pending {
		return
	}
	result := outcomeOf(o)
	if o.Status != relay.Refused || o.Code == relay.CodeQuota || o.Code == relay.CodeInboxFull {
		result.flags = s.common.recipientFlags(to, o.Status)
	}
	if o.Connected {
		result.flags |= frame.FlagRecipientConnected
	}
	if o.Uncharged {
		result.flags |= frame.FlagUncharged
	}
	if o.OutOfTurn {
		s.port.Ignored("out of turn")
		result = outOfTurn
	}
	s.report(id, flags, result, false)
}

// readingTime is how long after an acknowledgement a recipient counts as reading.
const readingTime = 10 * time.Second

// recipientFlags tells a sender whether waiting will make room in an inbox (spec native.md, "Flow control").
func (c *common) recipientFlags(to relay.Address, status relay.Status) uint8 {
	if len(to.Name) != len(crypto.PublicKey{}) {
		return 0
	}
	x := c.memory.find(crypto.PublicKey([]byte(to.Name)))
	switch {
	case x == nil || x.consumers.Load() == 0:
		return 0
	case status != relay.Delivered && time.Since(time.UnixMilli(x.acknowledged.Load())) < readingTime:
		return frame.FlagRecipientConnected | frame.FlagRecipientReading
	}
	return frame.FlagRecipientConnected
}

// report tells the peer an outcome, if that is news: with a receipt if it wants
// them, else with an ERROR if it has to know. Replies are made under the lock, so
// that they leave in the order of what is known. later is set for the outcomes
// that follow the first, of which all sessions of the key are notified.
func (s *session) report(id relay.ID, flags uint8, o outcome, later bool) {
	if x := s.sent; x != nil && id != (relay.ID{}) {
		x.mu.Lock()
		defer x.mu.Unlock()
		if !later {
			x.endTurn(id)
		}
		asks, news := x.learn(id, o, s.number)
		if !news {
			return
		}
		if asks != nil && asks != s {
			asks.tell(id, flags, o, later)
		}
		if later && !x.concerns(s, id) {
			return // another session of this key sent it
		}
	}
	s.tell(id, flags, o, later)
}

// tell is the part of report that replies.
func (s *session) tell(id relay.ID, flags uint8, o outcome, later bool) {
	switch {
	case flags&frame.FlagReceipt != 0 && id != relay.ID{}:
		s.receipt(id, o)
	case !later && o.status == frame.ReceiptRefused:
		s.replyError(id, o.code, o.sentence())
	}
}

func (s *session) receipt(id relay.ID, o outcome) {
	r := frame.Receipt{ID: id, Status: o.status}
	switch o.status {
	case frame.ReceiptAcknowledged:
		r.Recipient, r.Signature = o.proof.recipient, o.proof.signature
	case frame.ReceiptRefused, frame.ReceiptExpired:
		r.Code, r.Reason = frame.Code(o.code), o.sentence()
	}
	var buf [256]byte
	s.reply(frame.TypeReceipt, o.flags, r.Append(buf[:0]))
}

func outcomeOf(o relay.Outcome) outcome {
	switch o.Status {
	case relay.Delivered:
		return outcome{status: frame.ReceiptHandedOver}
	case relay.Stored:
		return outcome{status: frame.ReceiptStored}
	}
	return outcome{status: frame.ReceiptRefused, code: o.Code, reason: o.Reason}
}

func (o outcome) sentence() string { return cmp.Or(o.reason, o.code.String()) }

// outcomeLater returns what a notice says of a message that was taken before, and
// the flags of the message.
func outcomeLater(n *relay.Notice) (o outcome, flags uint8, ok bool) {
	switch n.Kind {
	case relay.NoticeAcknowledged:
		p := new(proof)
		copy(p.recipient[:], n.Peer.Name)
		copy(p.signature[:], n.Proof)
		// Who signs has seen that a receipt is wanted.
		return outcome{status: frame.ReceiptAcknowledged, proof: p}, frame.FlagReceipt, true
	case relay.NoticeStored:
		return outcome{status: frame.ReceiptStored}, n.Flags, true
	case relay.NoticeExpired:
		return outcome{status: frame.ReceiptExpired, code: relay.CodeExpired}, n.Flags, true
	case relay.NoticeDropped:
		return outcome{status: frame.ReceiptRefused, code: n.Code}, n.Flags, true
	}
	return outcome{}, 0, false
}

// Settled tells the sender what became of a message on its way to the inbox.
func (s *session) Settled(r relay.Receipt) { s.answerFor(r.To, r.ID, r.Flags, r.Outcome) }

// Notify passes on what the relay has to say.
func (s *session) Notify(n relay.Notice) {
	if s.form == formLegacy {
		return
	}
	switch n.Kind {
	case relay.NoticeWaiting, relay.NoticeMatched:
		s.handler().notifyMatch(&n)
	case relay.NoticeGap:
		s.gap(&n)
	case relay.NoticeGroupGap:
		s.reply(frame.TypeResponse, 0, frame.AppendRoomGap(nil, n.Name.Name))
	case relay.NoticeOnline, relay.NoticeOffline, relay.NoticeRoster:
		s.presence(&n)
	default:
		if o, flags, ok := outcomeLater(&n); ok {
			s.report(n.ID, flags, o, true)
		}
	}
}

// Follow records the outcome of a message whose sender is offline, to answer a later resend.
func (c *common) Follow(sender relay.Address, n relay.Notice) {
	o, _, ok := outcomeLater(&n)
	if !ok || len(sender.Name) != len(crypto.PublicKey{}) {
		return
	}
	if x := c.memory.find(crypto.PublicKey([]byte(sender.Name))); x != nil {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.learn(n.ID, o, 0)
	}
}
