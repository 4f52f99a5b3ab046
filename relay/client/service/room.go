package service

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/chans"
)

// minAnswerCost is the size, in bytes, at which smaller answers are counted.
const minAnswerCost = 8 << 10

// stallTime is how long a request waits for room while no answer is delivered. The waiting request delays the
// requests of other keys.
const stallTime = 5 * time.Second

// An account limits the size of the undelivered answers to one process, to one key, or to everybody.
type account struct {
	key     crypto.PublicKey // zero for all keys
	process [16]byte         // zero for all processes
	limit   int              // in bytes
}

// accountsOf returns the accounts that an answer counts against. The limit for a process is below the limit for its
// key, so that a crashed process leaves room for the other replicas with that key.
func accountsOf(to destination) [3]account {
	return [3]account{
		{key: to.key, process: to.address.process, limit: 16 << 20},
		{key: to.key, limit: 48 << 20},
		{limit: 128 << 20},
	}
}

// A load is the total size of the undelivered answers in an account.
type load struct {
	bytes   int
	changed time.Time
}

// A room counts the undelivered answers of a Service, and decides whether a request may start.
type room struct {
	mu    sync.Mutex
	loads map[account]load
	wake  chans.Event // wake fires at each change.
}

// add adds an answer to its accounts if sign is 1, and subtracts it if sign is -1.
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
	r.wake.Fire()
}

// obstacle returns the load that keeps a request from starting, and a channel that is closed at the next change. The
// channel is nil if the request may start.
func (r *room) obstacle(to destination) (full load, changed <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range accountsOf(to) {
		if r.loads[a].bytes < a.limit {
			continue
		}
		return r.loads[a], r.wake.Next()
	}
	return load{}, nil
}

func (r *room) isFull(to destination) bool {
	_, changed := r.obstacle(to)
	return changed != nil
}

// await waits until a request may start, and reports whether it may. It gives up when ctx is done, or when the full
// account has not changed for stallTime.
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
