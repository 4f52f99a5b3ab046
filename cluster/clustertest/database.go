// Package clustertest has an implementation of [cluster.Cluster] in memory, for testing servers that
// form a cluster, and the conformance suite for other implementations, [Run].
//
// The implementation has no timers and keeps no goroutine while it is idle, so it works inside a
// testing/synctest bubble.
package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

// A Database is what the nodes of one cluster share. It is safe for concurrent use.
type Database struct {
	inbox *inbox.Memory
	state *inbox.MemoryState

	// mu guards the rest, and all nodes and members. It is also held during each call of the
	// stores, which makes the call atomic with the check of its membership.
	mu      sync.Mutex
	lastID  cluster.NodeID
	members map[cluster.NodeID]*member
	sets    map[cluster.Set][]cluster.Row
	locked  map[cluster.Set]*member
	leases  map[lease]*member
}

type lease struct {
	to  inbox.Address
	seq uint64
}

// New returns an empty database. It need not be closed.
func New() *Database {
	return &Database{
		inbox:   inbox.NewMemory(nil),
		state:   inbox.NewMemoryState(&inbox.MemoryOptions{MaxBytes: math.MaxInt64}),
		members: make(map[cluster.NodeID]*member),
		sets:    make(map[cluster.Set][]cluster.Row),
		locked:  make(map[cluster.Set]*member),
		leases:  make(map[lease]*member),
	}
}

// Node returns a new node of the cluster, which has not joined yet.
func (db *Database) Node() *Node {
	n := &Node{db: db}
	n.changed.L = &db.mu
	n.inbox.node, n.state.node = n, n
	return n
}

// broadcast queues an event for every member. One whose queue is full is evicted.
func (db *Database) broadcast(e cluster.Event) {
	var slow []*member
	for _, m := range db.members {
		if !m.enqueue(cluster.Event{From: e.From, Payload: bytes.Clone(e.Payload), Gone: e.Gone}) {
			slow = append(slow, m)
		}
	}
	for _, m := range slow {
		m.end("too many events are waiting to be received")
	}
}

// wake makes the waiting calls of all members check their conditions.
func (db *Database) wake() {
	for _, m := range db.members {
		m.node.changed.Broadcast()
	}
}

// A Node is one server's access to a [Database]. Its methods other than those of [cluster.Cluster]
// simulate failures. It is safe for concurrent use.
type Node struct {
	db    *Database
	inbox store
	state state

	changed      sync.Cond // signals any change that a call of this node may be waiting for
	member       *member   // the latest membership; nil before the first Join
	paused       bool
	disconnected bool
}

var _ cluster.Cluster = (*Node)(nil)

// Inbox implements [cluster.Cluster]. The store is an [inbox.Lister], and claims to be durable.
// Closing it does not affect other nodes.
func (n *Node) Inbox() inbox.Store { return &n.inbox }

// State implements [cluster.Cluster]. Closing it does not affect other nodes.
func (n *Node) State() inbox.State { return &n.state }

// Join implements [cluster.Cluster].
func (n *Node) Join(ctx context.Context) (cluster.Member, error) {
	db := n.db
	db.mu.Lock()
	defer db.mu.Unlock()
	if err := n.await(ctx, nil); err != nil {
		return nil, err
	}
	if n.member != nil && n.member.err == nil {
		return nil, errors.New("clustertest: the node is already a member")
	}
	db.lastID++
	n.member = &member{node: n, db: db, id: db.lastID}
	db.members[db.lastID] = n.member
	return n.member, nil
}

// Disconnect ends the node's membership, as the loss of the database or an eviction would, and also
// ends a pause. The other nodes receive Gone. Join fails until Reconnect is called.
func (n *Node) Disconnect() {
	n.db.mu.Lock()
	defer n.db.mu.Unlock()
	n.disconnected, n.paused = true, false
	if n.member != nil {
		n.member.end("disconnected")
	}
	n.changed.Broadcast()
}

// Reconnect allows the node to join again after Disconnect.
func (n *Node) Reconnect() { n.set(&n.disconnected, false) }

// Pause makes the node's calls wait until Resume, or fail when its membership ends. That includes
// Receive and the completion of puts, but not Leave. The node remains a member.
func (n *Node) Pause() { n.set(&n.paused, true) }

// Resume ends a pause.
func (n *Node) Resume() { n.set(&n.paused, false) }

func (n *Node) set(flag *bool, value bool) {
	n.db.mu.Lock()
	defer n.db.mu.Unlock()
	*flag = value
	n.changed.Broadcast()
}

// await waits out a pause, and reports why a call that was made during the membership m cannot
// proceed. m is nil for a call outside any membership. db.mu is held.
func (n *Node) await(ctx context.Context, m *member) error {
	if n.paused {
		defer context.AfterFunc(ctx, func() {
			n.db.mu.Lock()
			defer n.db.mu.Unlock()
			n.changed.Broadcast()
		})()
	}
	for {
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case m != nil && m.err != nil:
			return m.err
		case n.disconnected:
			return unavailable("disconnected")
		case !n.paused:
			return nil
		}
		n.changed.Wait()
	}
}

// do runs a call of a store, unless the store is closed or the call is fenced off.
func (n *Node) do(ctx context.Context, closed *bool, call func() error) error {
	n.db.mu.Lock()
	defer n.db.mu.Unlock()
	if *closed {
		return inbox.ErrClosed
	}
	if err := n.await(ctx, n.member); err != nil {
		return err
	}
	return call()
}

func unavailable(reason string) error {
	return fmt.Errorf("clustertest: %w: %s", cluster.ErrUnavailable, reason)
}
