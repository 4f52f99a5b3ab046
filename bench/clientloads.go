package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
)

const (
	messageSize     = 128
	messagesPending = 256 // sent and not yet received
	blockSize       = 256 << 10
	blocksPending   = 16
)

// A pair is a sender and a receiver that use a client library and are connected to one server. Only
// one of its methods may be called, once. The function that it returns acts as the sender.
type pair interface {
	// messages passes each message to received.
	messages(received func([]byte)) (send func([]byte) error, err error)

	// stream passes the bytes of blocks to received, cut in any way.
	stream(received func([]byte)) (write func([]byte) error, err error)

	// calls answers each request with a copy of it.
	calls() (call func([]byte) ([]byte, error), err error)

	// files saves files in the trial's directory for downloads. send returns when the file is on disk.
	files() (send func(name string, content []byte) error, err error)
}

// An opener starts a server and connects a pair to it.
type opener func(*trial) (pair, error)

// withPair returns a measurement that passes a new pair to measure.
func withPair(open opener, measure func(*trial, pair) (sample, error)) measurement {
	return func(t *trial) (sample, error) {
		p, err := open(t)
		if err != nil {
			return sample{}, err
		}
		return measure(t, p)
	}
}

func (t *trial) downloads() string { return filepath.Join(t.dir, "downloads") }

// messages measures small messages from one goroutine.
func messages(open opener) measurement {
	return withPair(open, func(t *trial, p pair) (sample, error) {
		f, m := newFlow(t, messagesPending), newMessage(messageSize, 0)
		send, err := p.messages(func(got []byte) {
			t.check(m.expect(got, t.progress.Add(1)-1))
			f.arrive(1)
		})
		if err != nil {
			return sample{}, err
		}
		f.start(1, 1, func(n, _ int64) error { return send(m.numbered(n)) })
		return t.steadyRate(1), nil
	})
}

// calls measures small round trips, one at a time.
func calls(open opener) measurement { return callsOf(messageSize, 1, open) }

// callsOf measures round trips with size bytes each way. With several callers, the pair must allow concurrent calls.
func callsOf(size, callers int, open opener) measurement {
	return withPair(open, func(t *trial, p pair) (sample, error) {
		call, err := p.calls()
		if err != nil {
			return sample{}, err
		}
		for caller := range callers {
			t.senders.Go(func() {
				m := newMessage(size, int64(caller))
				for n := int64(0); t.running(); n++ {
					response, err := call(m.numbered(n))
					t.check(err)
					t.check(m.expect(response, n))
					t.progress.Add(1)
				}
			})
		}
		return t.steadyRate(1), nil
	})
}

// stream measures megabytes from memory to memory.
func stream(open opener) measurement {
	return withPair(open, func(t *trial, p pair) (sample, error) {
		f, block, want := newFlow(t, blocksPending), newMessage(blockSize, 0), newMessage(blockSize, 0)
		write, err := p.stream(func(got []byte) {
			for len(got) > 0 {
				at := t.progress.Load()
				rest := want.numbered(at / blockSize)[at%blockSize:]
				n := min(len(got), len(rest))
				if !bytes.Equal(got[:n], rest[:n]) {
					t.fail(errors.New("a part of the stream was lost, changed or reordered"))
				}
				t.progress.Add(int64(n))
				if got = got[n:]; n == len(rest) {
					f.arrive(1)
				}
			}
		})
		if err != nil {
			return sample{}, err
		}
		f.start(1, 1, func(n, _ int64) error { return write(block.numbered(n)) })
		return t.steadyRate(1e6), nil
	})
}

// file measures the megabytes of one file from memory to disk. An earlier file uses up the bursts of the limits.
func file(open opener) measurement {
	return withPair(open, func(t *trial, p pair) (sample, error) {
		send, err := p.files()
		if err != nil {
			return sample{}, err
		}
		content := newMessage(t.fileSize, 0)
		t.check(send("warm-up", content))
		s := t.observe(func() float64 {
			t.check(send("measured", content.numbered(1)))
			return float64(len(content)) / 1e6
		})
		saved, err := os.ReadFile(filepath.Join(t.downloads(), "measured"))
		if err == nil && !bytes.Equal(saved, content) {
			err = errors.New("the saved file differs from the one that was sent")
		}
		return s, err
	})
}
