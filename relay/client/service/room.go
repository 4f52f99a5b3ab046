package service

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

// The bounds on the answers that have not been delivered. A small answer counts as minAnswerCost.
const (
	maxWaitingBytes       = 128 << 20
	maxWaitingBytesPerKey = 32 << 20
	minAnswerCost         = 8 << 10
)

// stallTime is how long a request waits for room while no answer is delivered. It holds up other keys' requests meanwhile.
const stallTime = 2 * time.Second

// A load is the size of some undelivered answers.
type load struct {
	bytes   int
	changed time.Time
}

// A room counts the undelivered answers of a Service, and decides whether a request may start.
type room struct {
	mu     sync.Mutex
	total  load
	perKey map[crypto.PublicKey]load
	wake   chan struct{} // closed at the next change; nil if nobody waits
}

// add counts an answer for key, or with a sign of -1 subtracts it.
func (r *room) add(key crypto.PublicKey, answer []byte, sign int) {
	bytes, now := sign*max(len(answer), minAnswerCost), time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.total = load{bytes: r.total.bytes + bytes, changed: now}
	r.perKey[key] = load{bytes: r.perKey[key].bytes + bytes, changed: now}
	if r.perKey[key].bytes == 0 {
		delete(r.perKey, key)
	}
	if r.wake != nil {
		close(r.wake)
		r.wake = nil
	}
}

// obstacle returns the load that keeps the requests of key from starting, and a channel that is closed at the next
// change. The channel is nil if they may start.
func (r *room) obstacle(key crypto.PublicKey) (full load, changed <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.perKey[key].bytes >= maxWaitingBytesPerKey:
		full = r.perKey[key]
	case r.total.bytes >= maxWaitingBytes:
		full = r.total
	default:
		return load{}, nil
	}
	if r.wake == nil {
		r.wake = make(chan struct{})
	}
	return full, r.wake
}

func (r *room) isFull(key crypto.PublicKey) bool {
	_, changed := r.obstacle(key)
	return changed != nil
}

// await reports whether a request of key may start. It waits for as long as the answers in its way make progress.
func (r *room) await(ctx context.Context, key crypto.PublicKey) bool {
	for ctx.Err() == nil {
		full, changed := r.obstacle(key)
		if changed == nil {
			return true
		}
		select {
		case <-changed:
		case <-time.After(stallTime - time.Since(full.changed)):
			return false
		case <-ctx.Done():
		}
	}
	return false
}
