package main

import (
	"context"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
)

// repeatableJobs is how many jobs may repeat after a crash of sotto's worker. JetStream's default is 1,000.
const repeatableJobs = 256

// sottoJobs selects how letters carry jobs. By default the relay has --data, and all clients have a Store.
type sottoJobs struct {
	submit     func(*sottoProducer, []message) error
	noData     bool
	noStores   bool
	recordEach bool // the worker does without MayRepeat
}

// A sottoQueue has user 0 as its worker.
type sottoQueue struct {
	sottoJobs
	t       *trial
	clients sottoClients
}

func (o sottoJobs) open(t *trial) (workQueue, error) {
	q := &sottoQueue{sottoJobs: o, t: t}
	if !o.noStores {
		q.clients.openStore = stateStore
	}
	flags := []string{"--limits", "off"}
	if !o.noData {
		flags = append(flags, "--data", "data")
	}
	return q, startSotto(t, "ws", "", flags...)
}

func (q *sottoQueue) worker(handle func([]byte)) error {
	c, err := q.clients.connect(q.t, q.t.users[0])
	if err != nil {
		return err
	}
	if q.recordEach {
		handleLetters(q.t, c, handle)
	} else {
		handleLetters(q.t, c, handle, client.MayRepeat(repeatableJobs))
	}
	return nil
}

func (q *sottoQueue) producer(n int) (func([]message) error, error) {
	c, err := q.clients.connect(q.t, q.t.users[1+n])
	p := &sottoProducer{ctx: q.t.ctx, client: c, worker: q.t.users[0].Public()}
	return func(jobs []message) error { return q.submit(p, jobs) }, err
}

type sottoProducer struct {
	ctx    context.Context
	client *client.Client
	worker crypto.PublicKey
}

func keyOf(job message) client.SendOption { return client.IdempotencyKey(jobID(job)) }

func sendWithKeys(options ...client.SendOption) func(*sottoProducer, []message) error {
	return func(p *sottoProducer, jobs []message) error {
		for _, job := range jobs {
			_, err := p.client.Send(p.ctx, p.worker, client.Raw(job), append([]client.SendOption{keyOf(job)}, options...)...)
			if err != nil {
				return err
			}
		}
		return nil
	}
}

func sendAll(p *sottoProducer, jobs []message) error {
	batch := make([]client.Outgoing, len(jobs))
	for i, job := range jobs {
		batch[i] = client.Outgoing{To: p.worker, Content: client.Raw(job), Options: []client.SendOption{keyOf(job)}}
	}
	_, err := p.client.SendBatch(p.ctx, batch)
	return err
}

var sendNoWait = sendEach(client.NoWait())

func sendEach(options ...client.SendOption) func(*sottoProducer, []message) error {
	return func(p *sottoProducer, jobs []message) error {
		for _, job := range jobs {
			_, err := p.client.Send(p.ctx, p.worker, client.Raw(job), options...)
			if err != nil {
				return err
			}
		}
		return nil
	}
}
