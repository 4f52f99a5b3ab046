package main

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
)

const (
	logWindow = 16 // entries that have not reached all live readers

	// logTime multiplies the setting duration, so that a measurement includes the stores' background work.
	logTime = 8
)

// A store is one log on a server.
type store interface {
	// writer connects one of logWriters clients. The function that it returns adds an entry, and waits until it is stored.
	writer(n int) (write func(items [][]byte) error, err error)

	// reader connects a client. The function that it returns passes it the entries from the start, whose
	// items have the given size, until received returns false.
	reader(size int) (read func(received func(items [][]byte) bool) error, err error)
}

// A logLoad writes numbered entries to a store and reads them back. Entry n is from writer n % logWriters.
type logLoad struct {
	t           *trial
	store       store
	items, size int     // of an entry
	written     []int64 // the number of each writer's next entry
}

// A storeOpener starts a server with an empty log.
type storeOpener func(*trial) (store, error)

// startWriters returns a load whose writers run until the trial is stopping, or limit entries are stored.
func startWriters(t *trial, open storeOpener, items, size int, limit int64) (l *logLoad, err error) {
	l = &logLoad{t: t, items: items, size: size, written: make([]int64, t.logWriters)}
	if l.store, err = open(t); err != nil {
		return nil, err
	}
	writers := make([]func([][]byte) error, t.logWriters)
	for i := range writers {
		if writers[i], err = l.store.writer(i); err != nil {
			return nil, err
		}
	}
	for i, write := range writers {
		t.senders.Go(func() {
			entry := make([][]byte, items)
			for k := range entry {
				entry[k] = newMessage(size, 0)
			}
			n := &l.written[i]
			for *n = int64(i); *n < limit && t.running(); *n += int64(len(writers)) {
				for k, item := range entry {
					message(item).numbered(*n*int64(items) + int64(k))
				}
				t.check(write(entry))
				t.progress.Add(1)
			}
		})
	}
	return l, nil
}

// readBack waits for the writers. The function that it returns reads all entries, checks each one and
// its writer's order, and returns the number of items.
func (l *logLoad) readBack() (func() float64, error) {
	l.t.senders.Wait()
	read, err := l.store.reader(l.size)
	return func() float64 {
		next := make([]int64, len(l.written))
		for i := range next {
			next[i] = int64(i)
		}
		var count int64
		want, total := newMessage(l.size, 0), l.t.progress.Load()
		l.t.check(read(func(items [][]byte) bool {
			if len(items) != l.items || len(items[0]) != l.size {
				l.t.fail(errors.New("an entry is incomplete"))
				return false
			}
			n := &next[message(items[0]).number()/uint64(l.items)%uint64(len(next))]
			for k, item := range items {
				l.t.check(want.expect(item, *n*int64(l.items)+int64(k)))
			}
			*n += int64(len(next))
			count++
			return count < total
		}))
		if !slices.Equal(next, l.written) {
			l.t.fail(fmt.Errorf("%d entries were stored, but others were read", total))
		}
		return float64(count) * float64(l.items)
	}, err
}

// appends measures writers that each wait until their 1 KiB is stored.
func appends(open storeOpener) measurement {
	return func(t *trial) (sample, error) {
		l, err := startWriters(t, open, 1, 1024, math.MaxInt64)
		if err != nil {
			return sample{}, err
		}
		s := t.steadyRateFor(logTime*t.duration, 1)
		read, err := l.readBack()
		if err == nil {
			read()
		}
		return s, err
	}
}

// withBacklog returns a measurement that fills a log with a multiple of the setting logEntries, and passes
// the result of readBack to measure.
func withBacklog(open storeOpener, items int, multiple float64, measure func(*trial, func() float64) sample) measurement {
	return func(t *trial) (sample, error) {
		l, err := startWriters(t, open, items, messageSize, int64(multiple*float64(t.logEntries)))
		if err != nil {
			return sample{}, err
		}
		read, err := l.readBack()
		if err != nil {
			return sample{}, err
		}
		return measure(t, read), nil
	}
}

// catchUp measures the items that a client reads from the start of a log.
func catchUp(open storeOpener, items int, multiple float64) measurement {
	return withBacklog(open, items, multiple, func(t *trial, read func() float64) sample {
		t.awaitIdleServer()
		return t.observe(read)
	})
}

// readingMemory measures by how many KiB the relay's memory grows while a client reads a log. It takes the
// median of its probes, because their maximum includes garbage, and rises with their number.
func readingMemory(multiple float64) measurement {
	return withBacklog(openLog, 1, multiple, func(t *trial, read func() float64) sample {
		t.sleep(t.settle)
		before, err := t.server.memory(t.ctx)
		t.check(err)
		var probes []float64
		t.senders.Go(func() {
			for len(probes) == 0 || t.running() {
				now, err := t.server.memory(t.ctx)
				t.check(err)
				probes = append(probes, now)
			}
		})
		read()
		t.stopping.Store(true)
		t.senders.Wait()
		slices.Sort(probes)
		return sample{value: (median(probes) - before) / 1024, serverCPU: math.NaN()}
	})
}

// verification measures crypto/ed25519 in one goroutine.
func verification(t *trial) (sample, error) {
	t.server = new(server)
	key, m := ed25519.NewKeyFromSeed(newMessage(ed25519.SeedSize, 0)), newMessage(messageSize, 0)
	public, signature := key.Public().(ed25519.PublicKey), ed25519.Sign(key, m)
	t.senders.Go(func() {
		for t.running() && ed25519.Verify(public, m, signature) {
			t.progress.Add(1)
		}
	})
	s := t.steadyRate(1)
	s.serverCPU = math.NaN()
	return s, nil
}

// liveReaders measures the deliveries from one writer to the readers of a log, or else of a topic.
func liveReaders(useLog bool) measurement {
	return func(t *trial) (sample, error) {
		g, err := startGroup(t, (t.liveReaders+1)/2+1)
		if err != nil {
			return sample{}, err
		}
		follow, send := g.followTopic, g.publish
		if useLog {
			follow, send = g.followLog, g.append
		}
		f, m := newFlow(t, logWindow), newMessage(messageSize, 0)
		var copies [logWindow]atomic.Int64 // received, by the message's number modulo the window
		for i := range t.liveReaders {
			// A group has at most 256 members, so each has two connections.
			reader, err := g.join(1+i/2, i%2 == 1)
			if err != nil {
				return sample{}, err
			}
			var n int64
			if err := follow(reader, func(got []byte) {
				t.check(m.expect(got, n))
				t.progress.Add(1)
				if copies[n%logWindow].Add(1)%int64(t.liveReaders) == 0 {
					f.arrive(1)
				}
				n++
			}); err != nil {
				return sample{}, err
			}
		}
		out := newMessage(messageSize, 0)
		f.start(1, 1, func(n, _ int64) error { return send(out.numbered(n)) })
		return t.steadyRateFor(logTime*t.duration, 1), nil
	}
}
