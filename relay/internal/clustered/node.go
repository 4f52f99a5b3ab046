// Package clustered makes several servers act as one. Each of its parts extends a part of the local
// server: [Claims] and [Mail] extend package delivery, [Live] the endpoints and ephemeral messages,
// and [Groups], [Topics], [Presence] and [Games] package fanout. See spec cluster.md.
//
// The parts and their sessions last for one membership. A [Node] that loses its membership has all
// sessions closed, and joins again with new parts.
//
// When a membership ends, all sessions are silenced before any caller sees the error. The node then
// waits for the sessions and the holders of locks, and loads the retained values, aliases and bans
// again. The list of recent publications is kept, because clients resend them just then.
//
// Every one-to-one message is stored first. A sender resends only when its own connection breaks, so a
// message that went straight to the recipient's node would have to be kept, and stored after a timeout,
// overflow or eviction. Each pair would also need a barrier between live and stored messages, and takeovers
// would have to collect messages in flight. Storing costs one commit's latency, and the database's half of
// the processor time.
//
// The announcement of stored mail, and notices for senders, go to all nodes. The database bounds their
// rate, the mailbox's long polls have no row that could be looked up, and a put need not lock its
// recipient's logins.
//
// A connection's read loop may wait for the database, but then holds no lock that other addresses need.
// The handlers of the bus never wait.
package clustered

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/fanout"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/internal/mirror"
	"github.com/sotto-relay/sotto/relay/internal/push"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// joinTimeout limits one attempt to join.
const joinTimeout = 30 * time.Second

// Config holds what a Node depends on.
type Config struct {
	Cluster cluster.Cluster
	Server  Server
	Log     *slog.Logger
	Ledger  *ledger.Ledger
	Budget  *budget.Budget

	// The local parts.
	Router  *delivery.Router
	Groups  *fanout.Groups
	Topics  *fanout.Topics
	Watches *fanout.Watches

	// Uncounted is the realm in which the size and roster of a group cover only the local members, so
	// that joining needs no database.
	Uncounted msg.Realm

	// Resending is the realm of the clients that resend publications, with the same ID and data.
	Resending msg.Realm

	// See relay.Limits.
	TakeoverBurst    int
	TakeoverInterval time.Duration
}

// A Server is what a Node needs from the local server.
type Server interface {
	// EndSessions stops all replies and begins to close all connections. It must not block.
	EndSessions(cause error)

	// Reset waits until those connections have ended, and discards what the dialects have cached.
	Reset()

	// OfferToEndpoint queues m for the local session that holds an endpoint, if there is one.
	OfferToEndpoint(e msg.Endpoint, m *msg.Message, f *sendq.Flusher) bool

	// Kick ends the selected local sessions.
	Kick(*Kick)

	// WakeLog reports that the entries of an address may have changed. WakeLogs reports that any may have,
	// because a node has gone.
	WakeLog(msg.Address)
	WakeLogs()

	// LoadTables reads the parts of the State that the server keeps in memory. They follow its changes until the membership ends.
	LoadTables(context.Context, mirror.Reader) error

	// Reload reads the server's settings again and checks its sessions. It logs its error.
	Reload() error

	// AnswerReload answers a survey that asks for a reload. It returns nil for other questions.
	AnswerReload(question []byte) []byte

	// NotifyPush takes what Pushes.Forward has sent, and must not block.
	NotifyPush(to push.Key, device push.Device, m *push.Message, count int)

	// Observer returns nil, or the function that must be told which local members of a group in the
	// realm a publication from another node has reached. It must not block.
	Observer(msg.Realm) func(*msg.Message, []*fanout.Member)
}

// A Node keeps a server in its cluster. It is safe for concurrent use.
type Node struct {
	Traffic membership.Traffic
	Losses  atomic.Uint64                       // memberships that have ended against the node's will
	Answer  atomic.Pointer[func([]byte) []byte] // see membership.Config

	config  Config
	repeats *repeats
	parts   atomic.Pointer[Parts] // parts belong to the latest membership, and are nil before the first.
	joinErr atomic.Pointer[error] // joinErr is the error of the latest failed attempt to join.
	ctx     context.Context       // ends with Stop
	cancel  context.CancelFunc
	stopped chan struct{}

	failures int // attempts to join since the last that succeeded
}

// Start tries once to join the cluster, and goes on in the background until Stop is called.
func (n *Node) Start(config Config) {
	n.config, n.repeats, n.stopped = config, newRepeats(config.Resending), make(chan struct{})
	n.ctx, n.cancel = context.WithCancel(context.Background())
	go n.run(n.join())
}

// Parts returns the parts of the current membership. The error wraps cluster.ErrUnavailable.
func (n *Node) Parts() (*Parts, error) {
	p := n.parts.Load()
	if p == nil {
		return nil, *n.joinErr.Load()
	}
	if err := p.Membership.Err(); err != nil {
		return nil, err
	}
	return p, nil
}

// Stop completes the pending writes and leaves the cluster. The sessions must be closing. It may be
// called more than once.
func (n *Node) Stop() {
	if p, err := n.Parts(); err == nil {
		p.Mail.flush()
	}
	n.cancel()
	<-n.stopped
}

func (n *Node) run(p *Parts) {
	defer close(n.stopped)
	backoff := retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}
	for {
		if p != nil {
			began := time.Now()
			n.serve(p.Membership)
			backoff.ResetIfStable(began)
		}
		if !retry.Sleep(n.ctx, backoff.Next()) {
			return
		}
		if p = n.join(); p != nil {
			n.config.Router.WakeAll() // the callers of Watch have missed their events

			// The others may have reloaded while this node was away.
			p.Membership.Go(func() { _ = n.config.Server.Reload() })
		}
	}
}

// serve returns when the membership and everything that belongs to it have ended.
func (n *Node) serve(m *membership.Membership) {
	stop := context.AfterFunc(n.ctx, m.Leave)
	m.Run()
	if stop() {
		n.Losses.Add(1)
		n.config.Log.Error("lost the cluster; closing all sessions and joining again", "node", m.ID(), "err", m.Err())
		n.config.Server.Reset()
	}
}

// join returns the parts of a new membership, or nil.
func (n *Node) join() *Parts {
	ctx, cancel := context.WithTimeout(n.ctx, joinTimeout)
	defer cancel()
	member, err := n.config.Cluster.Join(ctx)
	if err != nil {
		n.joinFailed(err)
		return nil
	}
	p := newParts(n, member)
	// Events wait in the meantime, so the changes that these reads miss are applied afterwards.
	if err := n.load(p); err != nil {
		member.Leave()
		n.joinFailed(err)
		return nil
	}
	if n.failures > 0 || n.Losses.Load() > 0 {
		n.config.Log.Info("joined the cluster", "node", p.Membership.ID())
	}
	n.failures = 0
	n.parts.Store(p)
	return p
}

// load reads what the parts need before the first session.
func (n *Node) load(p *Parts) error {
	if err := p.Topics.load(); err != nil {
		return err
	}
	if err := p.Aliases.load(n.ctx); err != nil {
		return err
	}
	if err := p.Membership.Surveys.Enroll(); err != nil {
		return err
	}
	return n.config.Server.LoadTables(n.ctx, p.Membership.Watches.Watch)
}

func (n *Node) answer(question []byte) []byte {
	if answer := n.config.Server.AnswerReload(question); answer != nil {
		return answer
	}
	if answer := n.Answer.Load(); answer != nil {
		return (*answer)(question)
	}
	return nil
}

// joinFailed records err. It logs the first failure of a series, and then about one a minute.
func (n *Node) joinFailed(err error) {
	if n.failures++; n.failures%120 == 1 && n.ctx.Err() == nil {
		n.config.Log.Error("cannot join the cluster", "err", err)
	}
	if !errors.Is(err, cluster.ErrUnavailable) {
		err = fmt.Errorf("%w: %w", cluster.ErrUnavailable, err)
	}
	n.joinErr.Store(&err)
}
