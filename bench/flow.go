package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
)

// A message is a number of eight bytes followed by random bytes, which are as incompressible as ciphertext.
type message []byte

// newMessage returns a message whose random bytes depend only on seed.
func newMessage(size int, seed int64) message {
	m := make(message, size)
	m.randomize(seed)
	return m
}

// randomize fills m, whose size must be a multiple of eight.
func (m message) randomize(seed int64) {
	var random rand.PCG
	random.Seed(uint64(seed), 0)
	for i := 0; i < len(m); i += 8 {
		binary.LittleEndian.PutUint64(m[i:], random.Uint64())
	}
}

// numbered sets the number of m and returns it.
func (m message) numbered(n int64) message {
	binary.BigEndian.PutUint64(m, uint64(n))
	return m
}

func (m message) number() uint64 { return binary.BigEndian.Uint64(m) }

// expect returns an error unless got is m with the number n. It does not change m.
func (m message) expect(got []byte, n int64) error {
	if len(got) != len(m) || message(got).number() != uint64(n) || !bytes.Equal(got[8:], m[8:]) {
		return fmt.Errorf("message %d was lost, changed or reordered", n)
	}
	return nil
}

// A flow limits how far a sender runs ahead of its receivers.
type flow struct {
	t       *trial
	window  int64 // messages that may be under way
	arrived atomic.Int64
	wake    chan struct{}
}

func newFlow(t *trial, window int64) *flow {
	return &flow{t: t, window: window, wake: make(chan struct{}, 1)}
}

// arrive records that n more messages have arrived.
func (f *flow) arrive(n int64) {
	f.arrived.Add(n)
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// await waits until n messages have arrived, and reports false if the trial fails first.
func (f *flow) await(n int64) bool {
	for f.arrived.Load() < n {
		select {
		case <-f.wake:
		case <-f.t.ctx.Done():
			return false
		}
	}
	return true
}

// start starts a sender. Whenever the window has room for least messages, it calls send for up to
// most, with the numbers from first to below end. It ends when the trial is stopping and all have arrived.
func (f *flow) start(least, most int64, send func(first, end int64) error) {
	f.t.senders.Go(func() {
		var sent int64
		for f.t.running() && f.await(sent+least-f.window) {
			end := min(sent+most, f.arrived.Load()+f.window)
			f.t.check(send(sent, end))
			sent = end
		}
		f.await(sent)
	})
}
