package clustered

import (
	"bytes"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A sender waits while too many of its own puts, or of all, have not been committed. Each counts its
// size and putOverhead, so these are at most 256 and 8,192 puts.
const (
	putOverhead    = 4 << 10
	senderPutBytes = 1 << 20
	nodePutBytes   = 32 << 20
)

// Mail routes direct messages. Whatever can be stored is stored first, so that no node's memory holds
// the only copy. After the commit, all nodes are told the recipient's address. A session that logs in
// reads its inbox afterwards, so it either finds the entry or gets that event. If the sender's node
// fails in between, its departure has all inboxes read again.
type Mail struct {
	*env
	live    *Live
	puts    membership.Window
	pending atomic.Int64
	replies sendq.Flusher // see flushSoon
}

func newMail(e *env, live *Live) *Mail {
	onAddress := func(kind membership.Kind, f func(msg.Address)) {
		e.bus.Handle(kind, func(in *membership.Incoming) {
			if a := in.Address(); in.OK() && !in.Own {
				f(a)
			}
		})
	}
	onAddress(membership.KindStored, e.Router.Wake)
	onAddress(membership.KindRescan, e.Router.Rescan)
	onAddress(membership.KindLog, e.Server.WakeLog)
	e.bus.OnGone(e.Router.WakeAll)
	e.bus.OnGone(e.Server.WakeLogs)
	ml := &Mail{env: e, live: live}
	e.bus.Handle(membership.KindNotice, ml.receiveNotice)
	return ml
}

// Send is delivery.Router.Send for a cluster.
func (ml *Mail) Send(s *Sender, m *msg.Message, origin *delivery.Origin, received time.Time) msg.Outcome {
	switch {
	case m.SecondaryOnly:
		return ml.live.sendToSecondaries(m, origin.Flusher)
	case m.Ephemeral:
		return ml.live.send(s.Waiter, m, origin.Flusher)
	case ml.waitForRoom(s) != nil:
		return ml.Ledger.Refuse(msg.CodeGoingAway)
	}
	p := &post{mail: ml, sender: s, origin: origin, message: *m}
	p.message.To, p.message.From = owned(m.To), owned(m.From)
	p.message.Data, p.message.Note = bytes.Clone(m.Data), bytes.Clone(m.Note)
	p.begin()
	ml.Router.Post(&p.message, origin, received, p.put, p.done)
	return msg.Outcome{Status: msg.Pending}
}

func (ml *Mail) waitForRoom(s *Sender) error {
	if err := s.puts.WaitBelow(s.Waiter, senderPutBytes); err != nil {
		return err
	}
	if err := ml.bus.WaitIfFlooded(s.Waiter); err != nil {
		return err
	}
	return ml.puts.WaitBelow(s.Waiter, nodePutBytes)
}

// Pending returns the number of puts that have not been committed.
func (ml *Mail) Pending() int { return int(ml.pending.Load()) }

// flush waits until the pending puts have been committed and announced.
func (ml *Mail) flush() {
	if ml.puts.WaitBelow(ml.patient(), 1) == nil {
		_ = ml.bus.Flush()
	}
}

// flushSoon leaves the flushes of f to another goroutine. The puts of one commit complete in quick
// succession, so a sender gets their receipts in one write, and the next commit does not wait for it.
func (ml *Mail) flushSoon(f *sendq.Flusher) {
	if ml.replies.Hold() {
		defer func() { go ml.replies.Release() }()
	}
	f.HandOver(&ml.replies)
}

// Rescan has the other nodes call delivery.Router.Rescan.
func (ml *Mail) Rescan(a msg.Address) {
	ml.bus.PublishOrDrop(membership.Record{Kind: membership.KindRescan, Body: membership.Body{}.Address(a)})
}

// Announce has the other nodes call Server.WakeLog.
func (ml *Mail) Announce(a msg.Address) {
	ml.bus.PublishOnce(membership.Record{Kind: membership.KindLog, Body: membership.Body{}.Address(a)})
}

// Broadcast passes a notice for a sender to the other nodes. All of them get it, because each may
// remember the message in order to answer a resend.
func (ml *Mail) Broadcast(sender msg.Address, n msg.Notice) {
	body := membership.Body{}.Address(sender).Uint(uint64(n.Kind)).Uint(uint64(n.Code))
	body = body.Address(n.Name).Address(n.Peer).ID(n.ID).Uint(uint64(n.Flags)).Bytes(n.Proof)
	ml.bus.PublishOrDrop(membership.Record{Kind: membership.KindNotice, Body: body})
}

func (ml *Mail) receiveNotice(in *membership.Incoming) {
	if in.Own {
		return
	}
	sender, n := in.Address(), msg.Notice{
		Kind: msg.NoticeKind(in.Uint()), Code: msg.Code(in.Uint()),
		Name: in.Address(), Peer: in.Address(), ID: in.ID(), Flags: uint8(in.Uint()), Proof: in.Bytes(),
	}
	if in.OK() && n.Kind != msg.NoticeRoster {
		ml.Router.NotifyHere(sender, n, in.Flusher)
	}
}

// A post is a message on its way into the inbox.
type post struct {
	mail    *Mail
	sender  *Sender
	origin  *delivery.Origin
	message msg.Message
	logins  logins // logins are the recipient's logins at the time of the put.
}

func (p *post) cost() int { return len(p.message.Data) + putOverhead }

func (p *post) begin() {
	p.mail.pending.Add(1)
	p.mail.Budget.AddOutbound(len(p.message.Data))
	p.mail.puts.Acquire(p.cost())
	p.sender.puts.Acquire(p.cost())
}

func (p *post) end() {
	p.mail.pending.Add(-1)
	p.mail.Budget.AddOutbound(-len(p.message.Data))
	p.mail.puts.Release(p.cost())
	p.sender.puts.Release(p.cost())
}

func (p *post) put(e *inbox.Entry, done func(inbox.Result)) {
	quota := p.mail.Router.QuotaFor(&p.message, p.origin.Quota.Quota)
	connected := quota // With StoreFirst, a single server would store the message too.
	if !p.message.StoreFirst {
		connected = p.mail.Router.QuotaFor(&p.message, p.origin.Quota.Connected)
	}
	p.mail.membership.Post(e, quota, connected, func(result inbox.Result, rows []cluster.Row) {
		p.logins = decodeLogins(rows)
		done(result)
	})
}

func (p *post) done(outcome msg.Outcome) {
	defer p.end()
	ml, m := p.mail, &p.message
	var f sendq.Flusher
	f.Hold()
	defer ml.flushSoon(&f)
	if own := p.origin.Flusher; own.Hold() { // otherwise Settled would flush
		defer own.HandOver(&f)
	}

	stored := outcome.Status == msg.Stored
	if stored {
		ml.bus.PublishOnce(membership.Record{Kind: membership.KindStored, Body: membership.Body{}.Address(m.To)})
	}
	consumer := p.logins.consumer()
	connected := stored && consumer != nil && !consumer.Unproven
	outcome.Connected = connected && m.StoreFirst
	handedOver := connected && !m.StoreFirst
	if handedOver {
		outcome.Status = msg.Delivered
	}
	p.origin.Sender.Settled(msg.Receipt{To: m.To, ID: m.ID, Flags: m.Flags, Note: m.Note, Outcome: outcome})
	if handedOver {
		ml.Router.NotifyHere(m.From, msg.Notice{Kind: msg.NoticeStored, Peer: m.To, ID: m.ID, Flags: m.Flags}, &f)
	}
	if stored {
		ml.Router.Wake(m.To)
	}
	if stored && consumer == nil {
		ml.Router.Unattended(m.To, p.origin.Sender)
	}
	ml.live.copy(m, p.logins, &f)
}
