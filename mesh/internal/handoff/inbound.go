package handoff

import (
	"encoding/binary"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

// A Port gives messages from another relay to the server. *relay.Port implements it.
type Port interface {
	Arrive(*relay.Message) relay.Outcome
	Keep(*relay.Message) relay.Outcome
}

// Inbound is the receiving side of one link. It gives messages and transferred mail to the server,
// and answers them. All its methods are called without the lock, and its Handle methods by one
// goroutine at a time.
type Inbound struct {
	cfg      *Config
	link     *peering.Link
	port     Port
	arrivals *arrivals
	receipts *ReceiptRoutes
	replies  *ReplyRoutes
	fetcher  *Fetcher
	barriers barriers
	borrowed *Borrowed
	accepted time.Time // accepted is when a relay first accepted the next entry, or zero.
}

// HandleMessage handles a message for a client of this relay. msg is the encoding of f.
func (in *Inbound) HandleMessage(f *frame.Brep, msg []byte, now time.Time) error {
	if len(f.Payload) < len(f.Sender) {
		return frame.ErrMalformed
	}
	if f.Type == frame.TypeSealed {
		if _, err := frame.DecodeSealed(f.Payload); err != nil {
			return err
		}
	}
	key, m := deliveryOf(f), messageOf(f, msg)
	if f.IsReply() { // it gets no receipt and is not passed on
		in.port.Arrive(&relay.Message{To: m.To, From: m.From, ID: m.ID, Form: m.Form, Flags: f.Flags, Data: msg, SecondaryOnly: true})
		return nil
	}
	if !in.screen(f, key, now) || !in.register(f, key, now) {
		return nil
	}
	m.Ephemeral, m.Note = f.Flags&frame.FlagEphemeral != 0, f.Sender[:]
	if o := in.port.Arrive(&m); o.Status != relay.Pending {
		in.messageSettled(key, o)
		if o.Status == relay.Refused && comesAgain(o.Code, time.Since(now)) {
			in.raiseBarrier(key, frame.Code(o.Code))
		}
	}
	return nil
}

// slowFailure is the time from which a failure is taken for an outage. A quicker one may be a policy that refuses a
// single message with a plain error, which must not affect the next.
const slowFailure = 100 * time.Millisecond

// comesAgain reports whether a refused message is likely to be sent again. After a slow failure, the barrier also keeps
// the messages behind it from occupying the link's reader until the other relay gives up the link.
func comesAgain(code relay.Code, took time.Duration) bool {
	isFailure := code == relay.CodeInternal || code == relay.CodeOverloaded
	return code == relay.CodeNotHere || isFailure && took >= slowFailure
}

// messageOf returns a frame from another relay as the server takes it. Its hop count is at least
// one, which marks its sender and ID as unverified (see package entryid).
func messageOf(f *frame.Brep, data []byte) relay.Message {
	flags := f.Flags
	if flags&frame.FlagHops == 0 {
		flags |= oneHop
	}
	return relay.Message{
		To: locate.AddressOf(crypto.PublicKey(f.Payload)), From: locate.AddressOf(f.Sender),
		ID: f.ID, Form: frame.FormExtended, Flags: flags, Data: data, StoreFirst: f.Flags&frame.FlagStore != 0,
	}
}

// screen reports whether a message may be delivered, and rejects it otherwise.
func (in *Inbound) screen(f *frame.Brep, key deliveryKey, now time.Time) bool {
	switch {
	case in.cfg.online(f.Sender) && !signedBySecondary(f):
		// It is forged, or its sender is or was at both relays. The other relay keeps it.
		in.reject(key, frame.CodeSpoofedSender)
		in.raiseBarrier(key, frame.CodeSpoofedSender)
	case atHopLimit(f.Flags):
		in.reject(key, frame.CodeHopLimit)
	case in.forbidden(f.Type):
		in.reject(key, frame.CodeDenied)
	default:
		code := in.barriers.check(key)
		if code == 0 {
			return true
		}
		in.reject(key, code)
		in.cfg.Exec.Lock()
		defer in.cfg.Exec.Unlock()
		in.link.Wasted(now)
	}
	return false
}

// signedBySecondary reports whether f is authentic and from a secondary session, whose key may
// well be online here too.
func signedBySecondary(f *frame.Brep) bool {
	return f.Type == frame.TypeSealed && f.FromSecondary() &&
		crypto.VerifyFrame(f.Sender, uint8(f.Type), f.ID, f.Payload, &f.Signature) == nil
}

// forbidden reports whether frames of a type are refused because a relay could read them.
func (in *Inbound) forbidden(t frame.Type) bool {
	return in.cfg.SealedOnly && (t == frame.TypeData || t == frame.TypeSignedData)
}

// register records the routes back to a message's relay, and reports whether the message is new.
// A duplicate is answered with the receipt of the original, if there is one yet.
func (in *Inbound) register(f *frame.Brep, key deliveryKey, now time.Time) (isNew bool) {
	sum, route := in.arrivals.sum(f), routeOf(f)
	in.cfg.Exec.Lock()
	defer in.cfg.Exec.Unlock()
	in.receipts.add(key, route, in.link.Key, now)
	if key.hasID() {
		in.link.Touch(now)
		if original := in.arrivals.add(key, sum, now); original != nil {
			in.link.Ignore("repeat")
			in.link.Wasted(now)
			if original.receipt.Status != 0 {
				in.answer(key, original.receipt)
			}
			return false
		}
		in.link.Traffic.Owed++
	}
	in.replies.add(f, in.link.Key, now)
	return true
}

// messageSettled answers a message.
func (in *Inbound) messageSettled(key deliveryKey, o relay.Outcome) {
	if !key.hasID() {
		return
	}
	r := frame.Receipt{Status: frame.ReceiptRefused, Code: frame.Code(o.Code)}
	switch o.Status {
	case relay.Delivered:
		r = frame.Receipt{Status: frame.ReceiptHandedOver}
	case relay.Stored:
		r = frame.Receipt{Status: frame.ReceiptStored}
	}
	in.cfg.Exec.Lock()
	defer in.cfg.Exec.Unlock()
	now := time.Now()
	in.link.Traffic.Owed--
	in.link.Touch(now)
	if r.Status == frame.ReceiptRefused {
		in.link.Wasted(now)
	}
	in.arrivals.settle(key, r, now)
	in.answer(key, r)
}

const unaskedMail = "mail that nobody asked for"

// HandleWaited handles WAITED: when the message in the next ENTRY was first accepted.
func (in *Inbound) HandleWaited(payload []byte) (err error) {
	in.accepted, err = linkframe.DecodeWaited(payload)
	return err
}

// AwaitsEntry reports whether WAITED has come, and its ENTRY has not.
func (in *Inbound) AwaitsEntry() bool { return !in.accepted.IsZero() }

// HandleEntry handles ENTRY: a message that the other relay has stored for a client that is now
// here. It is answered with DONE once it is in our inbox, unless it is only borrowed.
func (in *Inbound) HandleEntry(payload []byte, now time.Time) error {
	accepted := in.accepted
	in.accepted = time.Time{}
	e, err := linkframe.DecodeEntry(payload)
	if err != nil {
		return err
	}
	f, err := frame.DecodeBrep(e.Frame)
	if err != nil {
		return err
	}
	if !IsMessage(f.Type) || len(f.Payload) < len(f.Sender) {
		return frame.ErrMalformed
	}
	if in.forbidden(f.Type) {
		in.link.Ignore("in the clear")
		return nil // it stays where it is
	}
	key, m := deliveryOf(&f), messageOf(&f, e.Frame)
	m.Note = binary.BigEndian.AppendUint64(f.Sender[:], e.Number)
	if !accepted.IsZero() {
		m.Accepted = &accepted
	}
	if !e.Expires.IsZero() {
		m.TTL = e.Expires.Sub(now)
	}
	switch wanted, stored := in.registerEntry(&f, key, now); {
	case !wanted:
		in.link.Ignore(unaskedMail)
	case f.IsChannel(): // it must not be stored, nor hold up other mail
		in.entrySettled(e.Number, key, relay.Outcome{Code: relay.CodeDenied, Screened: true})
	case stored:
		in.entrySettled(e.Number, key, relay.Outcome{Status: relay.Stored})
	case !e.Expires.IsZero() && m.TTL <= 0:
		in.entrySettled(e.Number, key, relay.Outcome{Code: relay.CodeExpired}) // the other relay purges it
	default:
		if o := in.port.Keep(&m); o.Status != relay.Pending {
			in.entrySettled(e.Number, key, o)
		}
	}
	return nil
}

// IsMessage reports whether frames of a type are messages from one client to another.
func IsMessage(t frame.Type) bool {
	return t == frame.TypeData || t == frame.TypeSignedData || t == frame.TypeEncryptedData || t == frame.TypeSealed
}

// registerEntry is register for transferred mail. It reports whether we have asked for the entry,
// and whether we have stored the same message already.
func (in *Inbound) registerEntry(f *frame.Brep, key deliveryKey, now time.Time) (wanted, stored bool) {
	sum, route := in.arrivals.sum(f), routeOf(f)
	in.cfg.Exec.Lock()
	defer in.cfg.Exec.Unlock()
	in.link.Touch(now)
	if !in.fetcher.accept(key.to, in.link.Key, now) {
		if !in.fetcher.excuse(key.to, in.link.Key, now) {
			in.link.Penalize(0.2, unaskedMail)
		}
		return false, false
	}
	in.link.Traffic.Owed++
	in.receipts.add(key, route, in.link.Key, now)
	var original *arrival
	if key.hasID() {
		original = in.arrivals.add(key, sum, now)
	}
	switch {
	case original == nil:
	case original.receipt.Status == frame.ReceiptAcknowledged:
		in.answer(key, original.receipt) // the holder has missed it
		return true, true
	case original.receipt.Status == frame.ReceiptStored && !original.leased:
		return true, true // "handed over" is not enough: that copy is in memory only
	}
	in.replies.add(f, in.link.Key, now)
	return true, false
}

// entrySettled answers an entry.
func (in *Inbound) entrySettled(number uint64, key deliveryKey, o relay.Outcome) {
	in.cfg.Exec.Lock()
	defer in.cfg.Exec.Unlock()
	now := time.Now()
	in.link.Traffic.Owed--
	in.link.Touch(now)
	if o.Status == relay.Stored {
		in.arrivals.stored(key, now)
	} else {
		denied := frame.Receipt{Status: frame.ReceiptRefused, Code: frame.CodeDenied}
		in.arrivals.settle(key, denied, now)
		if !o.Screened {
			return // the holder keeps it, and may try again
		}
		in.answer(key, denied) // Otherwise the holder would offer it again, ahead of other senders' mail.
	}
	if o.Status == relay.Stored && in.link.MoreDurable {
		in.borrowed.add(&loan{key: key, link: in.link, number: number, since: now})
		return
	}
	in.link.Send(frame.TypeDone, linkframe.AppendEntryNumbers(nil, number))
}

// Settled takes the outcome of a message or an entry that was pending. The note holds the sender's
// key, followed for an entry by its number.
func (in *Inbound) Settled(r relay.Receipt) {
	key := deliveryKey{messageKey{crypto.PublicKey(r.Note), r.ID}, crypto.PublicKey([]byte(r.To.Name))}
	if number := r.Note[len(key.sender):]; len(number) > 0 {
		in.entrySettled(binary.BigEndian.Uint64(number), key, r.Outcome)
	} else {
		in.messageSettled(key, r.Outcome)
	}
}

// HandlePong handles PONG.
func (in *Inbound) HandlePong(payload []byte) {
	if len(payload) == 8 {
		in.barriers.lift(binary.BigEndian.Uint64(payload))
	}
}

func (in *Inbound) raiseBarrier(key deliveryKey, code frame.Code) {
	if ping, ok := in.barriers.raise(key, code); ok {
		in.link.Reply(frame.TypePing, binary.BigEndian.AppendUint64(nil, ping))
	}
}

// reject counts and answers a message that is dropped.
func (in *Inbound) reject(key deliveryKey, code frame.Code) {
	in.link.Ignore(code.String())
	if key.hasID() {
		in.answer(key, frame.Receipt{Status: frame.ReceiptRefused, Code: code})
	}
}

func (in *Inbound) answer(key deliveryKey, r frame.Receipt) {
	r.ID = key.id
	if r.Code != 0 {
		r.Reason = r.Code.String()
	}
	lr := linkframe.LinkReceipt{Sender: key.sender, Receipt: r}
	in.link.Reply(frame.TypeReceipt, lr.Append(nil))
}
