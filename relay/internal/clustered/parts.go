package clustered

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/fanout"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/sotto-relay/sotto/relay/internal/wake"
	"github.com/sotto-relay/sotto/relay/msg"
)

// env is what all parts of one membership share.
type env struct {
	*Config
	membership *membership.Membership
	bus        *membership.Bus
	sets       *membership.Sets
	self       cluster.NodeID
	repeats    *repeats
	rowIDs     atomic.Uint64
}

// patient returns a Waiter for work that must be finished although its connection is ending.
func (e *env) patient() membership.Waiter { return e.membership.Within(context.Background()) }

// Parts holds the parts of one membership. Each is safe for concurrent use.
type Parts struct {
	Membership *membership.Membership
	Locations  *Locations
	Claims     *Claims
	Mail       *Mail
	Live       *Live
	Groups     *Groups
	Aliases    *Aliases
	Topics     *Topics
	Presence   *Presence
	Games      *Games
	Kicks      *Kicks
	Pushes     *Pushes
	Pools      *Pools
	wakeMarks  *wake.LocalMarks
}

func newParts(n *Node, member cluster.Member) *Parts {
	p, config := new(Parts), &n.config
	p.Membership = membership.New(membership.Config{
		Member: member, State: config.Cluster.State(), Traffic: &n.Traffic, Log: config.Log, Ended: config.Server.EndSessions,
		Answer: n.answer,
	})
	e := &env{Config: config, membership: p.Membership, bus: p.Membership.Bus, sets: p.Membership.Sets, self: member.ID(), repeats: n.repeats}
	p.Locations = newLocations(e)
	p.Claims = newClaims(e, p.Locations)
	p.Live = newLive(e, p.Locations)
	p.Mail = newMail(e, p.Live)
	p.Groups = newGroups(e)
	p.Aliases = newAliases(e, p.Groups)
	p.Topics = newTopics(e)
	p.Presence = newPresence(e)
	p.Games = newGames(e)
	p.Kicks = newKicks(e)
	p.Pushes = newPushes(e, p.Locations)
	p.Pools = newPools(e)
	p.wakeMarks = newWakeMarks(e)
	return p
}

// A Sender is a source of direct messages: a session, or one call of the embedding program.
type Sender struct {
	Waiter membership.Waiter

	puts membership.Window // its messages that have not been committed
}

// A Session is a connection's share in the parts. Its exported fields must be set before it is used.
// Unless a method says otherwise, a session may be passed to only one call at a time.
type Session struct {
	*Parts
	Sender
	Opened    time.Time
	Recipient *delivery.Session
	Member    *fanout.Member

	claim    atomic.Pointer[claim] // nil unless it has an address, or is waiting for one
	unproven atomic.Bool
	caughtUp bool                    // the node has received all publications that preceded the session
	games    map[msg.Address]*player // guarded by Games.mu
}
