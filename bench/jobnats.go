package main

import (
	"crypto/rand"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A natsQueue is a work queue of JetStream that syncs every write. Jobs are encrypted as by a natsPair.
type natsQueue struct {
	natsStream
	submit func(*natsProducer, []message) error
}

func natsJobs(submit func(*natsProducer, []message) error) func(*trial) (workQueue, error) {
	return func(t *trial) (workQueue, error) {
		p, err := connectNATS(t, jetStreamConfig("always"))
		if err != nil {
			return nil, err
		}
		js, err := jetstream.New(p.receiver)
		if err != nil {
			return nil, err
		}
		stream, err := js.CreateStream(t.ctx, jetstream.StreamConfig{
			Name: subject, Storage: jetstream.FileStorage, Retention: jetstream.WorkQueuePolicy, AllowAtomicPublish: true,
		})
		return natsQueue{natsStream{p, stream}, submit}, err
	}
}

// worker does not wait for the server to confirm an acknowledgement, and neither does sotto's.
func (q natsQueue) worker(handle func([]byte)) error {
	config := jetstream.ConsumerConfig{Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy}
	consumer, err := q.stream.CreateConsumer(q.t.ctx, config)
	if err != nil {
		return err
	}
	consuming, err := consumer.Consume(func(m jetstream.Msg) {
		job, err := q.open(m.Data())
		q.t.check(err)
		handle(job)
		q.t.check(m.Ack())
	})
	if err != nil {
		return err
	}
	q.t.cleanup(consuming.Stop)
	return nil
}

func (q natsQueue) producer(int) (func([]message) error, error) {
	conn, err := nats.Connect(q.t.server.url(), nats.NoReconnect())
	if err != nil {
		return nil, err
	}
	q.t.cleanup(conn.Close)
	failed := func(_ jetstream.JetStream, _ *nats.Msg, err error) { q.t.fail(err) }
	js, err := jetstream.New(conn, jetstream.WithPublishAsyncErrHandler(failed))
	p := &natsProducer{natsPair: q.natsPair, js: js}
	return func(jobs []message) error { return q.submit(p, jobs) }, err
}

type natsProducer struct {
	*natsPair
	js jetstream.JetStream
}

// seal returns a new buffer, because PublishAsync keeps it.
func (p *natsProducer) seal(job message) []byte { return p.aead.Seal(nil, nil, job, nil) }

func publishEach(p *natsProducer, jobs []message) error {
	for _, job := range jobs {
		_, err := p.js.Publish(p.t.ctx, subject, p.seal(job))
		if err != nil {
			return err
		}
	}
	return nil
}

func publishAsync(p *natsProducer, jobs []message) error {
	for _, job := range jobs {
		_, err := p.js.PublishAsync(subject, p.seal(job))
		if err != nil {
			return err
		}
	}
	return nil
}

// publishEachWithID makes JetStream drop repeats, as sotto does with an idempotency key.
func publishEachWithID(p *natsProducer, jobs []message) error {
	for _, job := range jobs {
		_, err := p.js.Publish(p.t.ctx, subject, p.seal(job), jetstream.WithMsgID(jobID(job)))
		if err != nil {
			return err
		}
	}
	return nil
}

func publishAsyncWithIDs(p *natsProducer, jobs []message) error {
	for _, job := range jobs {
		_, err := p.js.PublishAsync(subject, p.seal(job), jetstream.WithMsgID(jobID(job)))
		if err != nil {
			return err
		}
	}
	return nil
}

// publishAtomic sends an atomic batch, for which nats.go has no call. It does not wait for the commit.
func publishAtomic(p *natsProducer, jobs []message) error {
	id := rand.Text()
	for i, job := range jobs {
		m := nats.NewMsg(subject)
		m.Data = p.seal(job)
		m.Header.Set("Nats-Batch-Id", id)
		m.Header.Set("Nats-Batch-Sequence", strconv.Itoa(i+1))
		var err error
		if i < len(jobs)-1 {
			err = p.js.Conn().PublishMsg(m)
		} else {
			m.Header.Set("Nats-Batch-Commit", "1")
			_, err = p.js.PublishMsgAsync(m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
