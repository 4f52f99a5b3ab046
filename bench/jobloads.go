package main

import (
	"encoding/hex"
	"errors"
)

// A workQueue is a server that carries jobs from producers to a worker, or to a pool of them.
type workQueue interface {
	// worker passes each job to handle, and then acknowledges it.
	worker(handle func(job []byte)) error

	// producer connects the producer with the number n.
	producer(n int) (submit func(jobs []message) error, err error)
}

// A jobLoad says how jobs are submitted.
type jobLoad struct {
	producers int   // at most 256
	batch     int64 // jobs in one call
	window    int64 // of each producer: jobs that it has submitted, and the worker has not handled
	oneClient bool  // the producers share it
	anyOrder  bool  // there is one producer, and several workers
}

var (
	batchedJobs    = jobLoad{producers: 1, batch: 256, window: 1024}
	singleJobs     = jobLoad{producers: 1, batch: 1, window: 1024}
	manyProducers  = jobLoad{producers: 64, batch: 1, window: 16}
	manyGoroutines = jobLoad{producers: 64, batch: 1, window: 16, oneClient: true}
	batchedLetters = jobLoad{producers: 1, batch: 64, window: messagesPending}
)

// newJob returns a message whose last byte names its producer.
func newJob(producer int) message {
	m := newMessage(messageSize, 0)
	m[messageSize-1] = byte(producer)
	return m
}

// jobID returns a string that identifies a job, made of its number and its producer.
func jobID(job message) string {
	return hex.EncodeToString(job[:8]) + hex.EncodeToString(job[messageSize-1:])
}

// through measures the jobs that the worker of a queue handles.
func (l jobLoad) through(open func(*trial) (workQueue, error)) measurement {
	return func(t *trial) (sample, error) {
		q, err := open(t)
		if err != nil {
			return sample{}, err
		}
		flows := make([]*flow, l.producers)
		for i := range flows {
			flows[i] = newFlow(t, l.window)
		}
		handle := jobChecker(t, flows)
		if l.anyOrder {
			handle = onceChecker(t, flows[0])
		}
		err = q.worker(handle)
		if err != nil {
			return sample{}, err
		}
		submits := make([]func([]message) error, l.producers)
		for i := range submits {
			if i > 0 && l.oneClient {
				submits[i] = submits[0]
				continue
			}
			submits[i], err = q.producer(i)
			if err != nil {
				return sample{}, err
			}
		}
		for i, f := range flows {
			l.produce(f, i, submits[i])
		}
		// Jobs arrive in bursts, and it takes a while until the acknowledgements hold the worker back.
		t.sleep(2 * t.warmUp)
		return t.steadyRateFor(3*t.duration, 1), nil
	}
}

func (l jobLoad) produce(f *flow, producer int, submit func([]message) error) {
	jobs := make([]message, l.batch)
	for i := range jobs {
		jobs[i] = newJob(producer)
	}
	f.start(l.batch, l.batch, func(first, _ int64) error {
		for i, job := range jobs {
			job.numbered(first + int64(i))
		}
		return submit(jobs)
	})
}

// jobChecker returns a handler that expects the jobs of each producer in order, and counts them in its flow.
func jobChecker(t *trial, flows []*flow) func([]byte) {
	want := newJob(0)
	return func(job []byte) {
		if len(job) != messageSize || int(job[messageSize-1]) >= len(flows) {
			t.fail(errors.New("a job was changed"))
			return
		}
		producer := job[messageSize-1]
		want[messageSize-1] = producer
		t.check(want.expect(job, flows[producer].arrived.Load()))
		t.progress.Add(1)
		flows[producer].arrive(1)
	}
}
