package nats

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/sotto-relay/sotto/cluster"
)

const (
	heartbeatInterval = 200 * time.Millisecond
	heartbeatTimeout  = 700 * time.Millisecond

	// Payloads are dropped while this many, or this many bytes, wait to be received. Blocking
	// instead would hold up heartbeats, and make the server close the connection.
	maxQueued      = 1 << 15
	maxQueuedBytes = 64 << 20
)

// directory is the set in which each member that uses NATS has a row. Its value is the member's
// secret, sealed with a key that is derived from the identity.
var directory = cluster.Set{Kind: 255}

// place is the context to which a node's sealed secret is bound.
func place(node cluster.NodeID) string { return fmt.Sprintf("cluster/nats v1 node %d", node) }

// A member replaces Send and Receive of the wrapped membership.
type member struct {
	cluster.Member
	c      *Cluster
	secret secret

	ctx     context.Context // ends with the membership; the cause is the error of all calls
	end     context.CancelCauseFunc
	workers sync.WaitGroup

	links atomic.Pointer[map[cluster.NodeID]*link] // replaced by readDirectory, never changed
	stale atomic.Bool                              // the directory may have changed

	sub       *nats.Subscription // may be nil; owned by sendHeartbeats
	receiving sync.Mutex         // held by onMessage, because an earlier subscription may still be calling it

	bus         chan cluster.Event
	queue       chan cluster.Event // from NATS
	queuedBytes atomic.Int64
}

func newMember(c *Cluster, inner cluster.Member) (*member, error) {
	m := &member{Member: inner, c: c, bus: make(chan cluster.Event), queue: make(chan cluster.Event, maxQueued)}
	_, _ = rand.Read(m.secret[:]) // never fails
	m.links.Store(new(map[cluster.NodeID]*link))
	row := cluster.Row{Node: m.ID(), Value: c.vault.Seal(place(m.ID()), m.secret[:])}
	err := inner.Update(directory, func([]cluster.Row, time.Time) cluster.Change { return cluster.Change{Put: []cluster.Row{row}} })
	if err == nil {
		err = m.readDirectory()
	}
	if err != nil {
		return nil, err
	}
	if err := m.subscribe(); err != nil {
		return nil, err
	}
	m.ctx, m.end = context.WithCancelCause(context.Background())
	m.workers.Go(func() { m.end(m.readBus()) })
	m.workers.Go(func() {
		m.end(m.sendHeartbeats())
		_ = m.sub.Unsubscribe() // fails only if there is no subscription
	})
	return m, nil
}

// subscribe subscribes to the member's subject, unless it has a valid subscription. A subscription survives an outage
// of NATS, but ends when its connection is closed. Until the next subscription, the member uses only the bus.
func (m *member) subscribe() (err error) {
	if m.sub.IsValid() {
		return nil
	}
	m.sub, err = m.c.conn.Load().Subscribe(m.secret.subject(), func(msg *nats.Msg) { m.onMessage(msg.Data) })
	if err != nil && !errors.Is(err, nats.ErrConnectionClosed) {
		return fmt.Errorf("%w: %w", cluster.ErrUnavailable, err)
	}
	return nil
}

// readDirectory brings the links up to date. A row never returns once it is gone, so a link is
// created only once and its counters never restart.
func (m *member) readDirectory() error {
	rows, err := m.Rows(directory)
	if err != nil {
		return err
	}
	links := make(map[cluster.NodeID]*link, len(rows))
	for _, row := range rows {
		if l := m.link(row.Node); l != nil {
			links[row.Node] = l
			continue
		}
		other, err := m.c.vault.Open(place(row.Node), row.Value)
		if err != nil || len(other) != len(secret{}) || row.Node == m.ID() {
			continue // reached by bus
		}
		if links[row.Node], err = newLink(m.ID(), &m.secret, (*secret)(other)); err != nil {
			delete(links, row.Node)
		}
	}
	m.links.Store(&links)
	return nil
}

func (m *member) link(node cluster.NodeID) *link { return (*m.links.Load())[node] }

func (m *member) sendHeartbeats() error {
	tick := time.NewTicker(heartbeatInterval)
	defer tick.Stop()
	for {
		if err := m.subscribe(); err != nil {
			return err
		}
		if m.stale.Swap(false) {
			if err := m.readDirectory(); err != nil {
				return err
			}
		}
		for _, l := range *m.links.Load() {
			k := kindHello
			if l.heard.holds() {
				k = kindHeartbeat
			}
			_ = l.send(k, nil, m.c.conn.Load().Publish) // the recipient notices what is missing
		}
		select {
		case <-tick.C:
		case <-m.ctx.Done():
			return context.Cause(m.ctx)
		}
	}
}

func (m *member) onMessage(message []byte) {
	m.receiving.Lock()
	defer m.receiving.Unlock()
	from, ok := sender(message)
	if !ok {
		m.c.rejected.Add(1)
		return
	}
	l := m.link(from)
	if l == nil {
		m.stale.Store(true) // probably the first heartbeat of a new member
		return
	}
	k, payload, ok := l.open(message)
	if !ok {
		m.c.rejected.Add(1)
		return
	}
	l.heard.mark()
	switch k {
	case kindHello:
		l.working.clear()
	case kindHeartbeat:
		l.working.mark()
	case kindPayload:
		if len(m.queue) == cap(m.queue) || m.queuedBytes.Load() >= maxQueuedBytes {
			m.c.dropped.Add(1)
			return
		}
		m.c.received.Add(1)
		m.queuedBytes.Add(int64(len(payload)))
		m.queue <- cluster.Event{From: from, Payload: payload}
	}
}

func (m *member) readBus() error {
	for {
		e, err := m.Member.Receive()
		if err != nil {
			return err
		}
		if e.Gone {
			m.stale.Store(true)
		}
		select {
		case m.bus <- e:
		case <-m.ctx.Done():
			return context.Cause(m.ctx)
		}
	}
}

func (m *member) Receive() (e cluster.Event, err error) {
	select {
	case e = <-m.bus:
	case e = <-m.queue:
		m.queuedBytes.Add(-int64(len(e.Payload)))
	case <-m.ctx.Done():
	}
	if err := context.Cause(m.ctx); err != nil {
		return cluster.Event{}, err
	}
	return e, nil
}

func (m *member) Send(to cluster.NodeID, payload []byte) error {
	if m.sendNATS(to, payload) {
		m.c.sentNATS.Add(1)
		return nil
	}
	err := m.Member.Send(to, payload)
	if err == nil {
		m.c.sentBus.Add(1)
	}
	return err
}

// sendNATS reports whether NATS has taken the payload. Invalid calls are left to the wrapped member.
func (m *member) sendNATS(to cluster.NodeID, payload []byte) bool {
	l := m.link(to)
	return l != nil && l.working.holds() && m.c.connected.Load() && m.ctx.Err() == nil &&
		len(payload) > 0 && int64(len(payload)+overhead) <= m.c.conn.Load().MaxPayload() &&
		l.send(kindPayload, payload, m.c.conn.Load().Publish) == nil
}

func (m *member) Leave() {
	m.end(fmt.Errorf("%w: the node has left", cluster.ErrUnavailable))
	m.Member.Leave()
	m.workers.Wait()
}
