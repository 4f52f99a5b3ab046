// Package delivery routes direct messages. It tries, in this order, the recipient's local session,
// the [Remote], and the inbox.
//
// A recipient has at most one session that consumes its inbox, and any number that only get copies.
// Each sender's order is preserved by one rule: nothing is delivered live while a stored message
// for the same recipient, or one that is being stored or forwarded, could still come before it
// (spec inbox.md, "Flush").
//
// The locks are taken in this order: recipient.order, recipient.mu, then either a shard of the
// table or Session.mu.
//
// # What follows from the rule
//
//   - A new session has a backlog until its reader finds no more entries. Until then, new messages are
//     stored behind the old ones.
//   - When a queue is full, everything that waits in it moves to the inbox, in order, before anything
//     newer is stored. Messages that are being written or await acknowledgement stay and are copied;
//     when one of the two copies is finished, the other is dropped.
//   - A session that ends or is replaced returns its unwritten and unacknowledged messages before its
//     successor receives anything live.
//   - An entry is deleted only after it has been written or, if the session acknowledges, acknowledged.
//   - A skipped message stays in the inbox, and is not delivered to the same session again. While that
//     session lasts, the inbox has more room; see skipped.go.
//   - A message with StoreFirst starts a backlog like any other stored one. If all messages of a
//     backlog are refused, it ends before their senders are told, so that a retry can be delivered
//     live.
//   - When a session changes its address, its queued messages return to the old inbox, and the reader
//     of the new address waits for that of the old one to end.
//   - Secondary sessions are outside the rule. They get notices, and copies that may be dropped.
//   - A standby session that loses the role returns its messages like one that is replaced.
//   - The workers of a pool are outside the rule too; see workers.go.
//
// The chaos, claim and window tests of package relay check the rule over a slow store.
package delivery

import (
	"context"
	"log/slog"
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/internal/pool"
	"github.com/sotto-relay/sotto/relay/internal/putretry"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Config holds what a Router depends on.
type Config struct {
	Context context.Context // Context is used for calls of the stores.
	Inbox   inbox.Store     // may be nil
	State   inbox.State     // passed to replacers
	Remote  func() Remote   // returns nil if there is none
	Ledger  *ledger.Ledger
	Budget  *budget.Budget
	Tasks   *tasks.Group
	Log     *slog.Logger

	// StoreFailed is told the result of each put, and each error of a read. It does not block.
	StoreFailed func(error)

	// Extension returns the value that a dialect has registered for a realm, or nil. It may
	// implement follower, replacer, reserver and idMapper.
	Extension func(msg.Realm) any

	// Broadcast is set if the inbox is shared with other servers; see shared.go. It passes a notice
	// to them, and must not block.
	Broadcast func(msg.Address, msg.Notice)
	Member    func() (pool.Member, error) // likewise; see pool.Config

	// Unattended, if not nil, is called when mail has been stored for an address that has no consumer. It
	// must not block. The sender is nil for mail that has returned from a session.
	Unattended func(msg.Address, Sender)

	// Storing, if not nil, is called before a message is put into the inbox. Unless its result is nil, that is
	// called once the message has been stored for the first time. Neither may block. The source of the sender may be unknown.
	Storing func(e *inbox.Entry, source netip.Prefix) (stored func(seq uint64))

	LogRealm msg.Realm // If LogRealm is not zero, its entries are not messages, and expire unnoticed.

	// See relay.Limits.
	WindowMessages   int
	WindowBytes      int
	FlushBytes       int
	AckTimeout       time.Duration
	TakeoverBurst    int
	TakeoverInterval time.Duration
}

// A Router is safe for concurrent use.
type Router struct {
	config     Config
	start      time.Time // message times are relative to this, so that they are monotonic
	recipients table
	puts       *putretry.Repeater
	pools      *pool.Table
	storeShare fairshare.Guard
}

// New returns a router without sessions.
func New(config Config) *Router {
	r := &Router{config: config, start: time.Now(), puts: putretry.New(config.StoreFailed)}
	r.recipients.init(r)
	r.pools = pool.New(pool.Config{
		Context: config.Context, Inbox: config.Inbox, State: config.State, Router: r, Ledger: config.Ledger, Tasks: config.Tasks,
		StoreFailed: config.StoreFailed, Member: config.Member,
		WindowMessages: config.WindowMessages, WindowBytes: config.WindowBytes,
	})
	return r
}

// Start returns the time from which [sendq.Meta].Received counts.
func (r *Router) Start() time.Time { return r.start }

// A Quota limits what is stored for a recipient.
type Quota struct {
	inbox.Quota
	TTL       time.Duration // zero means unlimited
	SealedTTL time.Duration // replaces TTL for sealed letters, unless it is zero

	// Connected applies instead of Quota if the inbox is shared and the recipient has a session, since
	// the inbox then also holds what would be in that session's queue.
	Connected inbox.Quota
}

// An Origin is where messages come from. It must not change while any of them is pending, and may be
// passed to only one call of [Router.Send] at a time.
type Origin struct {
	Sender  Sender
	Flusher *sendq.Flusher // flushes the queues that the message is pushed to
	Quota   *Quota

	last *recipient // last is the previous message's recipient, which the next one often has too.
}

// A Sender learns what became of its messages. Its methods are called from any goroutine.
type Sender interface {
	Settled(msg.Receipt)  // the final outcome of a pending message
	Limited(limit string) // see relay.Server.OnLimit
}

// An envelope is a message that is being routed.
type envelope struct {
	*msg.Message
	meta    sendq.Meta
	origin  *Origin
	offered bool // see recipient.offer
}

var (
	delivered = msg.Outcome{Status: msg.Delivered}
	pending   = msg.Outcome{Status: msg.Pending}
	outOfTurn = msg.Outcome{Status: msg.Refused, Code: msg.CodeInternal, OutOfTurn: true}
)

// Send routes a message that was received at the given time, or now if that is zero.
func (r *Router) Send(m *msg.Message, origin *Origin, received time.Time) msg.Outcome {
	e := envelope{Message: m, meta: sendq.Meta{Received: r.sinceStart(received)}, origin: origin}
	if m.SecondaryOnly {
		return r.sendToSecondaries(&e, r.config.Remote())
	}
	rc := origin.last
	if rc == nil || rc.addr != m.To || rc.removed.Load() {
		rc = r.recipients.find(m.To)
		origin.last = rc
	}
	result := unavailable
	if rc != nil {
		if result = rc.offer(&e); result == accepted {
			return delivered
		}
	}
	if m.After.Failed() {
		return outOfTurn
	}
	if r.forward(&e, result) {
		return pending
	}
	return r.store(&e, result)
}

func (r *Router) sinceStart(t time.Time) time.Duration {
	if t.IsZero() {
		return time.Since(r.start)
	}
	if t == t.Round(0) { // it has no monotonic reading, since it comes from the store or another node
		return t.Sub(sendq.Redate(r.start))
	}
	return t.Sub(r.start)
}

// SendLocal routes a message from another relay. It is refused unless a session takes it, or there is a receiver.
func (r *Router) SendLocal(m *msg.Message, origin *Origin) msg.Outcome {
	e := envelope{Message: m, meta: sendq.Meta{Received: time.Since(r.start)}, origin: origin}
	if m.SecondaryOnly {
		return r.sendToSecondaries(&e, nil)
	}
	if rc := r.recipients.find(m.To); rc != nil {
		result := rc.offer(&e)
		if result == accepted {
			return delivered
		}
		if rc.hasReceiver() || e.meta.Shared {
			return r.store(&e, result)
		}
	}
	return r.config.Ledger.Refuse(msg.CodeNotHere)
}

// Store puts a message into the inbox, even if its recipient is online.
func (r *Router) Store(m *msg.Message, origin *Origin) msg.Outcome {
	return r.store(&envelope{Message: m, meta: sendq.Meta{Received: time.Since(r.start)}, origin: origin}, storeFirst)
}

func (r *Router) sendToSecondaries(e *envelope, remote Remote) msg.Outcome {
	rc := r.recipients.find(e.To)
	sent := rc != nil && rc.copyToOthers(e)
	if remote != nil {
		sent = remote.ForwardToSecondaries(e.Message) || sent
	}
	if !sent {
		return r.config.Ledger.Refuse(msg.CodeNotHere)
	}
	return delivered
}

// Online reports whether a session consumes the messages for a.
func (r *Router) Online(a msg.Address) bool {
	rc := r.recipients.find(a)
	return rc != nil && rc.online()
}

// Live reports whether new messages for a go straight to a session.
func (r *Router) Live(a msg.Address) bool {
	rc := r.recipients.find(a)
	if rc == nil {
		return false
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.isLive()
}

// Len returns the number of addresses that have a session, a watcher or work in progress.
func (r *Router) Len() int { return r.recipients.len() }

// follower is relay.Follower.
type follower interface {
	Follow(sender msg.Address, n msg.Notice)
}

// Notify passes a notice to the servers that share the inbox, and calls NotifyHere.
func (r *Router) Notify(a msg.Address, n msg.Notice, f *sendq.Flusher) {
	if r.isShared() {
		r.config.Broadcast(a, n)
	}
	r.NotifyHere(a, n, f)
}

// NotifyHere passes a notice to the Remote and to the sessions of a or, if there are none, to the
// realm's follower. The sessions' replies are flushed by f.
func (r *Router) NotifyHere(a msg.Address, n msg.Notice, f *sendq.Flusher) {
	var consumer *Session
	var others []*Session
	if rc := r.recipients.find(a); rc != nil {
		consumer, others = rc.sessions()
	}
	if remote := r.config.Remote(); remote != nil {
		remote.Notify(a, n, consumer != nil)
	}
	if consumer != nil {
		consumer.conn.Notify(n, f)
	} else if follower, ok := r.config.Extension(a.Realm).(follower); ok && len(others) == 0 {
		follower.Follow(a, n)
	}
	for _, s := range others {
		s.conn.Notify(n, f)
	}
}
