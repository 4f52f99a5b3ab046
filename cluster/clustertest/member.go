package clustertest

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

const (
	maxPayload    = 64 << 20
	maxQueued     = 256 << 20 // bytes of events that a member has not received
	eventOverhead = 64
)

// A member is one membership of a Node. Its mutable fields are guarded by db.mu.
type member struct {
	node *Node
	db   *Database
	id   cluster.NodeID

	err    error // why the membership has ended
	events []cluster.Event
	queued int // bytes
}

func (m *member) ID() cluster.NodeID { return m.id }

func (m *member) Leave() {
	m.db.mu.Lock()
	defer m.db.mu.Unlock()
	m.end("the node has left")
}

// end removes the member with all that it owns, and returns the error for its calls.
func (m *member) end(reason string) error {
	if m.err != nil {
		return m.err
	}
	db := m.db
	m.err, m.events = unavailable(reason), nil
	m.node.changed.Broadcast()
	delete(db.members, m.id)
	for set, rows := range db.sets {
		db.setRows(set, slices.DeleteFunc(rows, func(r cluster.Row) bool { return r.Node == m.id }))
	}
	for set, holder := range db.locked {
		if holder == m {
			delete(db.locked, set)
		}
	}
	for l, holder := range db.leases {
		if holder == m {
			_ = db.inbox.Release(context.Background(), l.to, l.seq) // fails only when closed
			delete(db.leases, l)
		}
	}
	db.broadcast(cluster.Event{From: m.id, Gone: true})
	return m.err
}

// enqueue reports whether there was room for the event.
func (m *member) enqueue(e cluster.Event) bool {
	size := len(e.Payload) + eventOverhead
	if m.queued+size > maxQueued {
		return false
	}
	m.events, m.queued = append(m.events, e), m.queued+size
	m.node.changed.Broadcast()
	return true
}

// await waits until the node is not paused and, unless it is nil, ready returns true.
func (m *member) await(ready func() bool) error {
	for {
		if err := m.node.await(context.Background(), m); err != nil || ready == nil || ready() {
			return err
		}
		m.node.changed.Wait()
	}
}

func (m *member) Receive() (cluster.Event, error) {
	m.db.mu.Lock()
	defer m.db.mu.Unlock()
	if err := m.await(func() bool { return len(m.events) > 0 }); err != nil {
		return cluster.Event{}, err
	}
	e := m.events[0]
	m.events[0] = cluster.Event{}
	m.events, m.queued = m.events[1:], m.queued-len(e.Payload)-eventOverhead
	return e, nil
}

// awaitPayload is await for a call that sends a payload.
func (m *member) awaitPayload(payload []byte) error {
	if len(payload) == 0 || len(payload) > maxPayload {
		return m.end("a payload must have between 1 byte and 64 MiB")
	}
	return m.await(nil)
}

func (m *member) Publish(payload []byte, writes []cluster.Write) error {
	m.db.mu.Lock()
	defer m.db.mu.Unlock()
	if err := m.awaitPayload(payload); err != nil {
		return err
	}
	for _, w := range writes {
		// The state has no size limit and is never closed, so these cannot fail.
		if w.Delete {
			_ = m.db.state.Delete(context.Background(), w.Bucket, w.Key)
		} else {
			_ = m.db.state.Put(context.Background(), w.Bucket, w.Key, w.Value)
		}
	}
	m.db.broadcast(cluster.Event{From: m.id, Payload: payload})
	return nil
}

func (m *member) Send(to cluster.NodeID, payload []byte) error {
	m.db.mu.Lock()
	defer m.db.mu.Unlock()
	if err := m.awaitPayload(payload); err != nil {
		return err
	}
	if recipient := m.db.members[to]; recipient != nil {
		recipient.enqueue(cluster.Event{From: m.id, Payload: bytes.Clone(payload)})
	}
	return nil
}

func (m *member) Rows(set cluster.Set) ([]cluster.Row, error) {
	m.db.mu.Lock()
	defer m.db.mu.Unlock()
	if err := m.await(nil); err != nil {
		return nil, err
	}
	return m.db.rows(set), nil
}

func (m *member) Update(set cluster.Set, change func([]cluster.Row, time.Time) cluster.Change) error {
	db := m.db
	db.mu.Lock()
	if err := m.await(func() bool { return db.locked[set] == nil }); err != nil {
		db.mu.Unlock()
		return err
	}
	db.locked[set] = m
	rows := db.rows(set)
	db.mu.Unlock()

	c := change(rows, time.Now().Round(0))

	db.mu.Lock()
	defer db.mu.Unlock()
	if err := m.await(nil); err != nil {
		return err // end has released the lock
	}
	delete(db.locked, set)
	db.wake()
	rows = db.sets[set]
	index := func(r cluster.Row) int {
		return slices.IndexFunc(rows, func(old cluster.Row) bool { return old.Node == r.Node && old.ID == r.ID })
	}
	for _, r := range c.Delete {
		if i := index(r); i >= 0 {
			rows = slices.Delete(rows, i, i+1)
		}
	}
	for _, r := range c.Put {
		r.Value = bytes.Clone(r.Value)
		if i := index(r); i >= 0 {
			rows[i] = r
		} else if r.Node == m.id {
			rows = append(rows, r)
		}
	}
	db.setRows(set, rows)
	if len(c.Event) > 0 {
		db.broadcast(cluster.Event{From: m.id, Payload: c.Event})
	}
	return nil
}

func (m *member) Post(e *inbox.Entry, absent, connected inbox.Quota, done func(inbox.Result, []cluster.Row)) {
	m.db.mu.Lock()
	m.node.inbox.enqueue(put{context.Background(), m, e, absent, connected, done})
}

// rows returns a copy of a set.
func (db *Database) rows(set cluster.Set) []cluster.Row {
	rows := slices.Clone(db.sets[set])
	for i := range rows {
		rows[i].Value = bytes.Clone(rows[i].Value)
	}
	return rows
}

func (db *Database) setRows(set cluster.Set, rows []cluster.Row) {
	if len(rows) == 0 {
		delete(db.sets, set)
	} else {
		db.sets[set] = rows
	}
}
