package clustered

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

const delay = 2 * time.Second

// slowNode starts a node on which each call of one method of the database takes long.
func (r *rig) slowNode(method string) *node {
	open := r.open
	defer func() { r.open = open }()
	r.open = func() cluster.Cluster { return slowCluster{open(), method} }
	return r.node()
}

type slowCluster struct {
	cluster.Cluster
	method string
}

// wait takes long if method is the slow one, unless ctx ends.
func (c slowCluster) wait(ctx context.Context, method string) {
	if c.method == method {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
	}
}

func (c slowCluster) Inbox() inbox.Store { return slowInbox{c.Cluster.Inbox(), c} }

func (c slowCluster) Join(ctx context.Context) (cluster.Member, error) {
	member, err := c.Cluster.Join(ctx)
	m := &slowMember{Member: member, slow: c}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	return m, err
}

type slowInbox struct {
	inbox.Store
	slow slowCluster
}

func (s slowInbox) Delete(ctx context.Context, to inbox.Address, seqs ...uint64) (int, error) {
	s.slow.wait(ctx, "Delete")
	return s.Store.Delete(ctx, to, seqs...)
}

type slowMember struct {
	cluster.Member
	slow   slowCluster
	ctx    context.Context
	cancel context.CancelFunc
}

func (m *slowMember) Leave() {
	m.Member.Leave()
	m.cancel()
}

func (m *slowMember) Receive() (cluster.Event, error) {
	event, err := m.Member.Receive()
	m.slow.wait(m.ctx, "Receive")
	return event, err
}

func (m *slowMember) Publish(payload []byte, writes []cluster.Write) error {
	m.slow.wait(m.ctx, "Publish")
	return m.Member.Publish(payload, writes)
}

func (m *slowMember) Update(set cluster.Set, change func([]cluster.Row, time.Time) cluster.Change) error {
	m.slow.wait(m.ctx, "Update")
	return m.Member.Update(set, change)
}

func (m *slowMember) Post(e *inbox.Entry, absent, connected inbox.Quota, done func(inbox.Result, []cluster.Row)) {
	go func() {
		m.slow.wait(m.ctx, "Post")
		m.Member.Post(e, absent, connected, done)
	}()
}
