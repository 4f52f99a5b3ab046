package clustertest

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

// A Backend is a new, empty cluster of the implementation under test.
type Backend struct {
	// Node returns another node that has not joined yet. It is closed when the test ends.
	Node func() cluster.Cluster

	// Break ends a membership from outside, as the loss of its connection would. The node must be
	// able to join again at once.
	Break func(node cluster.Cluster, id cluster.NodeID)
}

// Run runs the conformance tests for [cluster.Cluster] as subtests of t, in real time. It calls
// open once for each. The stores need the tests of package inboxtest in addition.
func Run(t *testing.T, open func(*testing.T) Backend) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) { c.run(&rig{t, open(t)}) })
	}
}

// patience is how long a test waits for something that must happen.
const patience = time.Minute

var ctx = context.Background()

type rig struct {
	*testing.T
	backend Backend
}

// A peer is a node that has joined.
type peer struct {
	cluster.Cluster
	cluster.Member
}

func (r *rig) join() peer { r.Helper(); return r.rejoin(r.backend.Node()) }

func (r *rig) rejoin(c cluster.Cluster) peer {
	r.Helper()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // must not end the membership
	m, err := c.Join(ctx)
	r.check(err)
	r.Cleanup(m.Leave)
	return peer{c, m}
}

func (r *rig) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) equal(what string, got, want any) {
	r.Helper()
	if !reflect.DeepEqual(got, want) {
		r.Fatalf("%s: got %.100v, want %.100v", what, got, want)
	}
}

func (r *rig) unavailable(what string, err error) {
	r.Helper()
	if !errors.Is(err, cluster.ErrUnavailable) {
		r.Errorf("%s: got error %v, want ErrUnavailable", what, err)
	}
}

// background starts f and returns a function that waits for its result.
func (r *rig) background(f func() error) (wait func() error) {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return func() error {
		r.Helper()
		select {
		case err := <-done:
			return err
		case <-time.After(patience):
			r.Fatalf("a call has not returned within %v", patience)
			return nil
		}
	}
}

// concurrently runs f(0) to f(n-1).
func (r *rig) concurrently(n int, f func(i int) error) {
	r.Helper()
	var waits []func() error
	for i := range n {
		waits = append(waits, r.background(func() error { return f(i) }))
	}
	for _, wait := range waits {
		r.check(wait())
	}
}

func (r *rig) receive(p peer) (e cluster.Event) {
	r.Helper()
	r.check(r.background(func() (err error) { e, err = p.Receive(); return err })())
	return e
}

func (r *rig) expect(p, from peer, payload string) {
	r.Helper()
	r.equal("event", r.receive(p), cluster.Event{From: from.ID(), Payload: []byte(payload)})
}

func (r *rig) expectGone(p, gone peer) {
	r.Helper()
	r.equal("event", r.receive(p), cluster.Event{From: gone.ID(), Gone: true})
}

// expectNothing checks that no event of the bus is waiting.
func (r *rig) expectNothing(p peer) {
	r.Helper()
	r.check(p.Publish([]byte("marker"), nil))
	r.expect(p, p, "marker")
}

// expectEnd waits until p has noticed that its membership has ended.
func (r *rig) expectEnd(p peer) {
	r.Helper()
	r.unavailable("Receive", r.background(func() error {
		for {
			if _, err := p.Receive(); err != nil {
				return err
			}
		}
	})())
}

func (p peer) row(id uint64, value string) cluster.Row {
	return cluster.Row{Node: p.ID(), ID: id, Value: []byte(value)}
}

func (p peer) apply(set cluster.Set, c cluster.Change) error {
	return p.Update(set, func([]cluster.Row, time.Time) cluster.Change { return c })
}

func (r *rig) putRows(p peer, set cluster.Set, rows ...cluster.Row) {
	r.Helper()
	r.check(p.apply(set, cluster.Change{Put: rows}))
}

func (r *rig) expectRows(p peer, set cluster.Set, want ...cluster.Row) {
	r.Helper()
	got, err := p.Rows(set)
	r.check(err)
	r.equalRows(got, want)
}

// equalRows does not distinguish nil from empty.
func (r *rig) equalRows(got, want []cluster.Row) {
	r.Helper()
	r.equal("number of rows", len(got), len(want))
	for i, row := range got {
		if len(row.Value) == 0 && len(want[i].Value) == 0 {
			row.Value = want[i].Value
		}
		r.equal("row", row, want[i])
	}
}

// value returns a value of the State, or "missing".
func (r *rig) value(p peer, bucket, key string) string {
	r.Helper()
	value, ok, err := p.State().Get(ctx, bucket, key)
	r.check(err)
	if !ok {
		return "missing"
	}
	return string(value)
}

func address(name string) inbox.Address { return inbox.Address{Realm: 1, Name: name} }

func sessions(name string) cluster.Set {
	return cluster.Set{Kind: cluster.Sessions, Name: address(name)}
}

func entry(to string) *inbox.Entry {
	return &inbox.Entry{To: address(to), From: address("sender"), Data: []byte("data"), Stored: time.Now()}
}

func (p peer) put(to string) inbox.Result {
	done := make(chan inbox.Result, 1)
	p.Inbox().Put(ctx, entry(to), inbox.Quota{}, func(res inbox.Result) { done <- res })
	return <-done
}

func (p peer) post(to string, absent, connected inbox.Quota) (res inbox.Result, rows []cluster.Row) {
	done := make(chan struct{})
	p.Post(entry(to), absent, connected, func(r inbox.Result, found []cluster.Row) {
		res, rows = r, found
		close(done)
	})
	<-done
	return res, rows
}

// visible returns the numbers of the entries that are not leased.
func (p peer) visible(to string) (seqs []uint64, err error) {
	for e, err := range p.Inbox().Entries(ctx, address(to), 0) {
		if err != nil {
			return nil, err
		}
		seqs = append(seqs, e.Seq)
	}
	return seqs, nil
}

func (r *rig) expectVisible(p peer, to string, want ...uint64) {
	r.Helper()
	got, err := p.visible(to)
	r.check(err)
	r.equal("visible entries", got, want)
}
