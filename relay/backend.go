package relay

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/fanout"
)

// A backend does what differs between a single server (backend_local.go) and a node of a cluster
// (backend_cluster.go). Server.build chooses one. The methods of Port check permits and policies, which
// are the same for both, and then call it.
//
// The implementations have no state for a connection and are passed the Port, so they add nothing to
// its size. Arguments of interface methods escape to the heap: on the path of a message, pass only
// what is there already, and create closures inside the implementation.
type backend struct {
	node     nodeBackend
	claims   claimBackend
	mail     mailBackend
	groups   groupBackend
	topics   topicBackend
	games    gameBackend
	presence presenceBackend
}

// A nodeBackend starts and stops the server, and applies an operator's decisions.
type nodeBackend interface {
	// start is called once all parts of the server have been built. It loads the tables.
	start()

	// Shutdown calls drain first, and stop when all tasks have ended.
	drain(context.Context) error
	stop()

	// kickElsewhere has the other nodes end their matching sessions, and does not wait for them.
	kickElsewhere(who Match, why *Refusal)

	// syncBans waits until the server's copy of the bans has all changes that were made before the call.
	syncBans() error
}

// A claimBackend decides which session has an address, and records what others must know about it.
type claimBackend interface {
	// claim calls attach if the session may have the address. With moves, the session has another
	// address, and claim calls Port.vacate first.
	claim(p *Port, c *delivery.Claim, moves bool, attach func() error) error

	strengthen(p *Port, strength uint8) error
	claimRole(p *Port) error // see host.Conn
	setUnproven(p *Port, unproven bool)
	setBound(p *Port, e Endpoint, bound bool) error

	// setDevice tells the other nodes, if any, for which device the session holds back pushes.
	setDevice(p *Port, device [16]byte) error

	// release is called when the connection has ended and returned its messages to the inbox.
	release(p *Port)
}

// A mailBackend routes direct messages, except those of Port.Send.
type mailBackend interface {
	arrive(p *Port, m *Message) Outcome
	keep(p *Port, m *Message) Outcome
	sendToEndpoint(p *Port, e Endpoint, m *Message) Outcome

	// deliver routes a message that comes from no connection. The error is that of ctx.
	deliver(ctx context.Context, m *Message, origin *delivery.Origin) (Outcome, error)

	// rescan has the session of a read its inbox again.
	rescan(a Address)
}

type groupBackend interface {
	join(p *Port, a Address, watch bool, confirm func(members int)) error
	leave(p *Port, a Address)
	leaveAll(p *Port)
	move(p *Port, from, to Address, grace time.Duration) (Address, error)
	publish(p *Port, m *Message, o PublishOptions) (int, error)

	// published implements Port.Published, also for a publication to a topic.
	published(p *Port, m *Message) Outcome

	// updateRosters follows a change of the session's visibility.
	updateRosters(p *Port)
}

// A topicBackend publishes to topics. Subscriptions are always local.
type topicBackend interface {
	publish(p *Port, m *Message, r fanout.Retain) (int, *Refusal)
	eraseRetained(p *Port) int
}

type gameBackend interface {
	match(p *Port, game Address) error
	answered(p *Port) // see host.Conn.AnsweredMatchPing
	cancel(p *Port, game Address)
	cancelAll(p *Port)
}

type presenceBackend interface {
	setVisible(p *Port, visible bool)
	watch(p *Port, a Address, confirm func(online bool)) error

	// remove ends the session's watches and its visibility.
	remove(p *Port)
}
