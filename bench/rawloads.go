package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

const (
	pairs       = 16
	subscribers = 500

	mailSenders    = 64
	mailRecipients = 1000

	topic    = "news"
	everyone = -1 // the recipient that stands for the subscribers of topic
)

// A protocol is a server together with a minimal client for it.
type protocol interface {
	start(t *trial, scheme string) error

	// login returns when messages to the user will reach it. The connection lasts until the trial ends.
	login(t *trial, u user) (peer, error)
}

type user struct {
	number     int
	subscribes bool // to topic
	fetches    bool // wants the messages that were stored for it
}

// A peer is a connection of a raw client. Its methods do not allocate in steady state. One goroutine
// may send while another receives, provided that no message arrives that needs an acknowledgement.
type peer interface {
	// send buffers a message to a user, or to everyone.
	send(to int, m message)
	flush() error

	// receive waits for input, and passes its messages, if any, to handle. A nil message confirms
	// that the server has stored one of the peer's.
	receive(handle func([]byte) error) error
}

// loginSender logs a user in that only sends. An error from the server fails the trial.
func loginSender(t *trial, p protocol, number int) (peer, error) {
	sender, err := p.login(t, user{number: number})
	if err != nil {
		return nil, err
	}
	go func() {
		for t.ctx.Err() == nil {
			t.check(sender.receive(func([]byte) error { return errors.New("a sender has received a message") }))
		}
	}()
	return sender, nil
}

// sendBatch sends m with the numbers from first to below end in one write.
func sendBatch(sender peer, to int, m message, first, end int64) error {
	for n := first; n < end; n++ {
		sender.send(to, m.numbered(n))
	}
	return sender.flush()
}

// receiveInOrder expects consecutively numbered messages until the trial ends. It counts them as
// progress, and passes the numbers of each read to arrived.
func receiveInOrder(t *trial, receiver peer, want message, arrived func(first, end int64)) {
	var next int64
	handle := func(got []byte) error {
		next++
		return want.expect(got, next-1)
	}
	for {
		first := next
		if err := receiver.receive(handle); err != nil {
			t.fail(err)
			return
		}
		t.progress.Add(next - first)
		arrived(first, next)
	}
}

// oneToOne measures pairs of a sender and a receiver.
func oneToOne(p protocol, scheme string, size int) measurement {
	const window = 256
	batch := int64(min(64, 32<<10/size))
	return func(t *trial) (sample, error) {
		if err := p.start(t, scheme); err != nil {
			return sample{}, err
		}
		var senders, receivers [pairs]peer
		t.inParallel(pairs, func(i int) (err error) {
			if receivers[i], err = p.login(t, user{number: i}); err == nil {
				senders[i], err = loginSender(t, p, pairs+i)
			}
			return err
		})
		for i := 0; i < pairs && t.running(); i++ {
			f, m := newFlow(t, window), newMessage(size, int64(i))
			go receiveInOrder(t, receivers[i], m, func(first, end int64) { f.arrive(end - first) })
			f.start(window/8, batch, func(first, end int64) error { return sendBatch(senders[i], i, m, first, end) })
		}
		return t.steadyRate(1), nil
	}
}

// latency measures a quantile of the microseconds from before a sender's write until its receiver has the
// message. Only one message is under way at a time, so a slower server is not given a longer queue.
func latency(p protocol, quantile float64) measurement {
	return func(t *trial) (sample, error) {
		if err := p.start(t, "ws"); err != nil {
			return sample{}, err
		}
		receiver, err := p.login(t, user{number: 0})
		if err != nil {
			return sample{}, err
		}
		sender, err := loginSender(t, p, 1)
		if err != nil {
			return sample{}, err
		}
		var times []float64
		m, n := newMessage(128, 0), int64(0)
		sendFor := func(d time.Duration) float64 {
			times = nil
			for end := time.Now().Add(d); err == nil && (times == nil || time.Now().Before(end)); n++ {
				start, arrived := time.Now(), false
				for err = sendBatch(sender, 0, m, n, n+1); err == nil && !arrived; {
					err = receiver.receive(func(got []byte) error {
						arrived = true
						return m.expect(got, n)
					})
				}
				times = append(times, time.Since(start).Seconds()*1e6)
			}
			return float64(len(times))
		}
		sendFor(t.warmUp)
		s := t.observe(func() float64 { return sendFor(t.duration) })
		if err == nil {
			slices.Sort(times)
			s.value = times[int(quantile*float64(len(times)))]
		}
		return s, err
	}
}

// fanOut measures the deliveries of one publisher. A message is under way until every subscriber has it.
func fanOut(p protocol, scheme string) measurement {
	const window = 128
	return func(t *trial) (sample, error) {
		if err := p.start(t, scheme); err != nil {
			return sample{}, err
		}
		f, m := newFlow(t, window), newMessage(128, 0)
		var copies [window]atomic.Int64 // received, by the message's number modulo the window
		t.inParallel(subscribers, func(i int) error {
			subscriber, err := p.login(t, user{number: i, subscribes: true})
			if err != nil {
				return err
			}
			go receiveInOrder(t, subscriber, m, func(first, end int64) {
				var complete int64
				for n := first; n < end; n++ {
					if copies[n%window].Add(1)%subscribers == 0 {
						complete++
					}
				}
				if complete > 0 {
					f.arrive(complete)
				}
			})
			return nil
		})
		publisher, err := loginSender(t, p, subscribers)
		if err != nil {
			return sample{}, err
		}
		f.start(8, 16, func(first, end int64) error { return sendBatch(publisher, everyone, m, first, end) })
		return t.steadyRate(1), nil
	}
}

// enqueue measures senders that each wait until their message to an offline recipient is stored.
// Message n is from sender n % mailSenders to recipient n % mailRecipients.
func enqueue(p protocol) measurement {
	const size = 1024
	return func(t *trial) (sample, error) {
		if err := p.start(t, "tcp"); err != nil {
			return sample{}, err
		}
		var next [mailSenders]int64 // the number of each sender's next message
		for i := range next {
			sender, err := p.login(t, user{number: mailRecipients + i})
			if err != nil {
				return sample{}, err
			}
			t.senders.Go(func() {
				m := make(message, size)
				for next[i] = int64(i); t.running(); next[i] += mailSenders {
					m.randomize(next[i])
					sender.send(int(next[i]%mailRecipients), m.numbered(next[i]))
					t.check(awaitStored(sender))
					t.progress.Add(1)
				}
			})
		}
		s := t.steadyRate(1)
		t.inParallel(10, func(recipient int) error { return checkMail(t, p, recipient, size, &next) })
		return s, nil
	}
}

// awaitStored flushes, and waits for one confirmation.
func awaitStored(sender peer) error {
	stored := false
	err := sender.flush()
	for err == nil && !stored {
		err = sender.receive(func([]byte) error {
			stored = true
			return nil
		})
	}
	return err
}

// checkMail fetches what enqueue has stored for a recipient. Each sender's messages must be complete and in order.
func checkMail(t *trial, p protocol, recipient, size int, next *[mailSenders]int64) error {
	var due [mailSenders][]int64
	missing := 0
	for sender, end := range next {
		for n := int64(sender); n < end; n += mailSenders {
			if n%mailRecipients == int64(recipient) {
				due[sender] = append(due[sender], n)
				missing++
			}
		}
	}
	receiver, err := p.login(t, user{number: recipient, fetches: true})
	for err == nil && missing > 0 {
		err = receiver.receive(func(got []byte) error {
			if got == nil {
				return nil // JetStream confirms the consumer
			}
			if len(got) != size || len(due[binary.BigEndian.Uint64(got)%mailSenders]) == 0 {
				return fmt.Errorf("recipient %d has received a message that was not sent to it", recipient)
			}
			numbers := &due[binary.BigEndian.Uint64(got)%mailSenders]
			n := (*numbers)[0]
			*numbers, missing = (*numbers)[1:], missing-1
			return newMessage(size, n).expect(got, n)
		})
	}
	return err
}

// logins measures how fast WebSocket connections become reachable. They all stay open.
func logins(p protocol) measurement {
	return func(t *trial) (sample, error) {
		if err := p.start(t, "ws"); err != nil {
			return sample{}, err
		}
		return t.observe(func() float64 {
			t.inParallel(t.connections, func(i int) error {
				_, err := p.login(t, user{number: i})
				return err
			})
			return float64(t.connections)
		}), nil
	}
}

// idle measures the server's memory per connection, after each has sent itself the given number of messages.
func idle(p protocol, scheme string, messages int64) measurement {
	return func(t *trial) (sample, error) {
		if err := p.start(t, scheme); err != nil {
			return sample{}, err
		}
		before, err := t.server.memory(t.ctx)
		if err != nil {
			return sample{}, err
		}
		t.inParallel(t.connections, func(i int) error {
			self, err := p.login(t, user{number: i})
			if err != nil || messages == 0 {
				return err
			}
			m, received := newMessage(128, int64(i)), int64(0)
			for err = sendBatch(self, i, m, 0, messages); err == nil && received < messages; {
				err = self.receive(func(got []byte) error {
					received++
					return m.expect(got, received-1)
				})
			}
			return err
		})
		t.sleep(t.settle)
		after, err := t.server.memory(t.ctx)
		if err != nil {
			return sample{}, err
		}
		if open := openFiles(t.server.pid); hasProc() && open < t.connections {
			return sample{}, fmt.Errorf("the server has kept at most %d of %d connections open", open, t.connections)
		}
		return sample{value: (after - before) / 1024 / float64(t.connections)}, nil
	}
}
