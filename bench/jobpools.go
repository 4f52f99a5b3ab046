package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sotto-relay/sotto/relay/client"
)

const slowJobTime = 50 * time.Millisecond

var (
	pooledJobs = jobLoad{producers: 1, batch: 256, window: 1024, anyOrder: true}
	fewJobs    = jobLoad{producers: 1, batch: 8, window: 32, anyOrder: true}
)

func manyPostponed(t *trial) int { return t.postponed }
func fewPostponed(t *trial) int  { return t.postponed / 100 }

// onceChecker is like jobChecker, for the jobs of one producer, which may come in any order and at the same time.
func onceChecker(t *trial, f *flow) func([]byte) {
	want := newJob(0)
	var mu sync.Mutex
	handled := make(map[uint64]bool)
	return func(job []byte) {
		if len(job) != messageSize {
			t.fail(errors.New("a job was changed"))
			return
		}
		n := message(job).number()
		t.check(want.expect(job, int64(n)))
		mu.Lock()
		defer mu.Unlock()
		if handled[n] {
			t.fail(errors.New("a job was handled twice"))
		}
		handled[n] = true
		t.progress.Add(1)
		f.arrive(1)
	}
}

// sottoPool selects how workers share the jobs of user 0. They have no Store, and the producer has one.
type sottoPool struct {
	workers   int
	ordered   bool // there is one ordinary worker instead of a pool
	inCluster bool // use three nodes, over which the clients are spread in turn
	mayRepeat bool
	slow      bool // each job takes slowJobTime
	postponed func(*trial) int
}

type poolQueue struct {
	sottoPool
	t     *trial
	nodes []*server
	turn  int
}

func (o sottoPool) open(t *trial) (workQueue, error) {
	q := &poolQueue{sottoPool: o, t: t}
	flags := []string{"--limits", "off"}
	if o.postponed != nil {
		flags = append(flags, "--limit", "brep-inbox-per-sender=30000", "--limit", "brep-inbox-messages=30000")
	}
	var err error
	if o.inCluster {
		q.nodes, err = startCluster(t)
	} else {
		err = startSotto(t, "ws", "", append(flags, "--data", "data")...)
		q.nodes = []*server{t.server}
	}
	return q, err
}

func (q *poolQueue) connect(user int, clients sottoClients) (*client.Client, error) {
	q.t.server = q.nodes[q.turn%len(q.nodes)]
	q.turn++
	return clients.connect(q.t, q.t.users[user])
}

func (q *poolQueue) connectWorker() (*client.Client, error) {
	return q.connect(0, sottoClients{configure: func(c *client.Config) {
		c.Pool = !q.ordered
		c.Files = nil
	}})
}

func (q *poolQueue) worker(handle func([]byte)) error {
	if q.postponed != nil {
		err := q.postpone(q.postponed(q.t))
		if err != nil {
			return err
		}
	}
	var options []client.HandleOption
	if q.mayRepeat {
		options = append(options, client.MayRepeat(repeatableJobs))
	}
	work := func(job []byte) {
		if q.slow {
			time.Sleep(slowJobTime)
		}
		handle(job)
	}
	for range q.workers {
		c, err := q.connectWorker()
		if err != nil {
			return err
		}
		handleLetters(q.t, c, work, options...)
	}
	return nil
}

// postpone leaves n jobs at the relay that are not due for an hour.
func (q *poolQueue) postpone(n int) error {
	c, err := q.connectWorker()
	if err != nil {
		return err
	}
	failed := newFlow(q.t, 0)
	go c.Handle(q.t.ctx, func(context.Context, *client.Letter) error {
		failed.arrive(1)
		return client.RetryAfter(time.Hour)
	}, client.MayRepeat(repeatableJobs))
	sender, err := q.connect(2, sottoClients{})
	for i := 0; i < n && err == nil; i++ {
		_, err = sender.Send(q.t.ctx, c.Key(), client.Raw(newJob(1)), client.NoWait())
	}
	if err != nil {
		return err
	}
	failed.await(int64(n))
	err = c.Shutdown(q.t.ctx)
	q.t.awaitIdleServer()
	return err
}

func (q *poolQueue) producer(n int) (func([]message) error, error) {
	c, err := q.connect(1+n, sottoClients{openStore: stateStore})
	p := &sottoProducer{ctx: q.t.ctx, client: c, worker: q.t.users[0].Public()}
	return func(jobs []message) error { return sendAll(p, jobs) }, err
}

// A natsPool is a natsQueue whose consumer is shared by three connections.
type natsPool struct{ natsQueue }

func openNATSPool(t *trial) (workQueue, error) {
	q, err := natsJobs(publishAsync)(t)
	if err != nil {
		return nil, err
	}
	return natsPool{q.(natsQueue)}, nil
}

func (p natsPool) worker(handle func([]byte)) error {
	for range 3 {
		conn, err := nats.Connect(p.t.server.url(), nats.NoReconnect())
		if err != nil {
			return err
		}
		p.t.cleanup(conn.Close)
		js, err := jetstream.New(conn)
		if err != nil {
			return err
		}
		q := p.natsQueue
		q.stream, err = js.Stream(p.t.ctx, subject)
		if err == nil {
			err = q.worker(handle)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
