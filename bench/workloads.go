package main

import (
	"bytes"
	"encoding/binary"
	"errors"
)

const (
	messageSize     = 128
	messagesPending = 256 // sent and not yet received
	blockSize       = 256 << 10
	blocksPending   = 16
)

// A pair is a sender and a receiver that are connected to one server. Each method may be called once.
// The function that it returns acts as the sender.
type pair interface {
	// messages passes each message to received.
	messages(received func([]byte)) (send func([]byte) error, err error)

	// stream passes the bytes of blocks to received, cut in any way.
	stream(received func([]byte)) (write func([]byte) error, err error)

	// calls answers each request with a copy of it.
	calls() (call func([]byte) ([]byte, error), err error)
}

// A workload is measured by repeating a step, and counting trial.progress per second.
type workload struct {
	name, unit string
	divisor    float64 // progress per unit
	prepare    func(*trial, pair) (step func() error, err error)
}

var workloads = []workload{
	{"messages", "/s", 1, prepareMessages},
	{"calls", "/s", 1, prepareCalls},
	{"bulk", "MB/s", 1e6, prepareBulk},
}

// A window limits how far a sender runs ahead.
type window struct {
	t     *trial
	slots chan struct{}
}

func (w window) enter() {
	select {
	case w.slots <- struct{}{}:
	case <-w.t.ctx.Done():
	}
}

func (w window) leave() { <-w.slots }

func prepareMessages(t *trial, p pair) (func() error, error) {
	w := window{t, make(chan struct{}, messagesPending)}
	send, err := p.messages(func(m []byte) {
		if len(m) != messageSize || int64(binary.BigEndian.Uint64(m)) != t.progress.Add(1) {
			t.fail(errors.New("a message was lost, changed or reordered"))
		}
		if t.ctx.Err() == nil {
			w.leave()
		}
	})
	message, number := make([]byte, messageSize), uint64(0)
	return func() error {
		w.enter()
		number++
		binary.BigEndian.PutUint64(message, number)
		return send(message)
	}, err
}

func prepareCalls(t *trial, p pair) (func() error, error) {
	call, err := p.calls()
	request := make([]byte, messageSize)
	return func() error {
		binary.BigEndian.PutUint64(request, uint64(t.progress.Load()))
		response, err := call(request)
		if err == nil && !bytes.Equal(response, request) {
			return errors.New("a response differs from its request")
		}
		t.progress.Add(1)
		return err
	}, err
}

func prepareBulk(t *trial, p pair) (func() error, error) {
	w := window{t, make(chan struct{}, blocksPending)}
	write, err := p.stream(func(b []byte) {
		total := t.progress.Add(int64(len(b)))
		if total/blockSize > (total-int64(len(b)))/blockSize && t.ctx.Err() == nil {
			w.leave()
		}
	})
	block := make([]byte, blockSize)
	return func() error {
		w.enter()
		return write(block)
	}, err
}
