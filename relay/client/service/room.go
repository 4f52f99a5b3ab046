package service

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

// minAnswerCost is how much a small answer counts.
const minAnswerCost = 8 << 10

// stallTime is how long a request waits for room while no answer is delivered. It holds up other keys' requests meanwhile.
const stallTime = 5 * time.Second

// An account is a bound on some of the answers that have not been delivered.
type account struct {
	key     crypto.PublicKey // zero for all
	process [16]byte         // zero for all
	limit   int              // in bytes
}

// accountsOf returns the accounts of an answer. A process that has crashed leaves room for the other replicas of its key.
func accountsOf(to destination) [3]account {
	return [3]account{
		{key: to.key, process: to.address.process, limit: 16 << 20},
		{key: to.key, limit: 48 << 20},
		{limit: 128 << 20},
	}
}

// A load is the size of the answers of an account.
type load struct {
	bytes   int
	changed time.Time
}

// A room counts the undelivered answers of a Service, and decides whether a request may start.
type room struct {
	mu    sync.Mutex
	loads map[account]load
	wake  chan struct{} // closed at the next change; nil if nobody waits
}

// add counts an answer, or with a sign of -1 subtracts it.
func (r *room) add(to destination, answer []byte, sign int) {
	bytes, now := sign*max(len(answer), minAnswerCost), time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range accountsOf(to) {
		r.loads[a] = load{bytes: r.loads[a].bytes + bytes, changed: now}
		if r.loads[a].bytes == 0 {
			delete(r.loads, a)
		}
	}
	if r.wake != nil {
		close(r.wake)
		r.wake = nil
	}
}

// obstacle returns the load that keeps a request from starting, and a channel that is closed at the next change. The
// channel is nil if it may start.
func (r *room) obstacle(to destination) (full load, changed <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range accountsOf(to) {
		if r.loads[a].bytes < a.limit {
			continue
		}
		if r.wake == nil {
			r.wake = make(chan struct{})
		}
		return r.loads[a], r.wake
	}
	return load{}, nil
}

func (r *room) isFull(to destination) bool {
	_, changed := r.obstacle(to)
	return changed != nil
}

// await reports whether a request may start. It waits for as long as the answers in its way make progress.
func (r *room) await(ctx context.Context, to destination) bool {
	for ctx.Err() == nil {
		full, changed := r.obstacle(to)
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
